// What the test helpers need from the table of a store or a source. The rules of `drain` are the same for all of them.

import type { JobInfo, JobRow } from "../job-info.js";

export interface TestRow extends JobRow {
  seq: string;
  /** The time of the row's latest change, in milliseconds since 1970. */
  updated: string;
  /** It is "1" if the job is due by the database's clock. A job that waits for an earlier one with its key is due. */
  ready: string;
}

/** Selects one job, or at least the jobs that have its aggregate id. */
export type RowFilter = { sameAs: TestRow } | { sameKeyAs: TestRow };

export interface TestTable {
  readonly isSource: boolean;
  /** Returns the unfinished jobs, oldest first. */
  select(filter?: RowFilter): Promise<TestRow[]>;
  /** Returns the job's new state. */
  complete(row: TestRow, receipt: string | null): Promise<JobInfo[]>;
  /** Postpones the job, which then counts as started. */
  snooze(row: TestRow, seconds: number): Promise<unknown>;
  /** Also copies the content type and the headers. */
  copyPayload(from: TestRow, to: TestRow): Promise<unknown>;
  deleteAll(): Promise<unknown>;
}
