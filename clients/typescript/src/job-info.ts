// Reads the state of jobs on the caller's connection.

import { type Driver, withDriver } from "./drivers.js";
import { UNIQUE_JOB_TYPE } from "./event.js";
import type { Connection, DatabaseCall } from "./executor.js";
import { andThen, type MaybePromise } from "./maybe-promise.js";
import { decodePayload } from "./payload.js";
import { withResult } from "./result.js";
import { onStore, requireStoreSql } from "./source.js";
import { DIALECTS, qualified, type SchemaOption, type StoreDialect } from "./statement.js";
import * as validate from "./validate.js";

/** The stored state of a job. Later releases may add properties. */
export interface JobInfo {
  readonly id: string;
  readonly queue: string;
  readonly eventType: string | null;
  readonly aggregateType: string;
  readonly aggregateId: string;
  readonly state: "waiting" | "running" | "retrying" | "completed" | "failed" | "cancelled";
  /** The decoded JSON, a `Buffer` if the payload is not JSON, or `null` if there is none. */
  readonly payload: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly priority: number;
  /** The job's own retry limit, or `null` if the queue's limit applies. */
  readonly maxRetries: number | null;
  /** The attempts that have begun. Snoozed and interrupted runs do not count. */
  readonly attempts: number;
  /** The error of the latest failed attempt. */
  readonly error: string | null;
  /** What the handler returned, or `null` for nothing. Reading it throws if the result was too large or not JSON. */
  readonly result: unknown;
  /** When a delayed, snoozed or retrying job becomes ready. */
  readonly runAt: Date | null;
  readonly createdAt: Date;
  readonly finishedAt: Date | null;
}

type Texts<Name extends string, Nullable extends string> = Record<Name, string> & Record<Nullable, string | null>;

export type JobRow = Texts<
  "id" | "queue" | "keytype" | "keyid" | "status" | "failures" | "priority" | "created",
  "type" | "headers" | "retries" | "error" | "receipt" | "json" | "hex" | "due" | "settled" | "failed"
>;

/** The relay stores these texts as the `last_error` of a job that has not failed. */
export const SNOOZED = "snoozed by the worker";
const CLAIMED = "no answer yet";

/** The receipt of a merged job is this text, followed by the id of the job that has absorbed it. */
export const MERGED = "merged into ";

// Libraries can be set up to convert values and to rename columns, so every column is text and has a one-word name.
const COLUMNS = `CAST(id AS text) AS id, queue, event_type AS type, aggregate_type AS keytype, aggregate_id AS keyid,
  CAST(status AS text) AS status, CAST(headers AS text) AS headers, CAST(priority AS text) AS priority,
  CAST(max_retries AS text) AS retries, CAST(retry_count AS text) AS failures, last_error AS error, receipt`;

const TIMES = Object.entries({ due: "available_at", created: "created_at", settled: "settled_at", failed: "failed_at" });

const SQLITE_PAYLOAD =
  "CASE typeof(payload) WHEN 'text' THEN payload END AS json, CASE typeof(payload) WHEN 'blob' THEN hex(payload) END AS hex";

export const PAYLOADS = { postgres: "CAST(payload AS text) AS json, encode(payload_bytes, 'hex') AS hex", sqlite: SQLITE_PAYLOAD };

/**
 * Returns the job's state and result, or `null` if the job does not exist or is no longer retained. A merged unique job
 * has the state and result of the job that has absorbed it.
 */
export const getJob = ((conn: Connection, id: string, options: SchemaOption = {}) => {
  return withDriver(conn, (driver) => {
    validate.options(options, ["schema"]);
    const schema = options.schema ?? driver.schema;
    const select = (jobId: string) => onStore(driver, "read", schema, () => selectJobRows(driver, schema, jobId));
    return andThen(select(validate.jobId(id)), ([row]) => {
      if (!row) return null;
      const isMerged = row.keytype === UNIQUE_JOB_TYPE && row.status === "PUBLISHED";
      if (!isMerged || !row.receipt?.startsWith(MERGED)) return toJobInfo(row);
      // A job that has started is never merged, so one step is enough.
      return andThen(select(row.receipt.slice(MERGED.length)), ([run]) => (run ? toJobInfo(row, run) : null));
    });
  });
}) as DatabaseCall<[id: string, options?: SchemaOption], JobInfo | null>;

export function selectJobRows(driver: Driver, schema: string | undefined, id: string): MaybePromise<JobRow[]> {
  const dialect = driver.dialect as StoreDialect;
  const sql = `SELECT ${jobColumns(dialect)} FROM ${qualified(schema, "outbox_tasks")} WHERE id = ${DIALECTS[dialect].id}`;
  return driver.query(dialect === "postgres" ? `${requireStoreSql(schema)} ${sql}` : sql, [id]) as MaybePromise<JobRow[]>;
}

/** Returns the columns of a `JobRow`. */
export function jobColumns(dialect: StoreDialect): string {
  return [COLUMNS, PAYLOADS[dialect], ...TIMES.map(([alias, time]) => `${millisecondsOf(dialect, time)} AS ${alias}`)].join(", ");
}

export function millisecondsOf(dialect: StoreDialect, column: string): string {
  const time = `nullif(${column}, ${DIALECTS[dialect].never})`;
  return `CAST(${dialect === "postgres" ? `floor(extract(epoch FROM ${time}) * 1000)` : time} AS text)`;
}

/** Takes what was enqueued from `row`, and the progress from `run`. */
export function toJobInfo(row: JobRow, run = row): JobInfo {
  const error = run.error === SNOOZED || run.error === CLAIMED ? null : run.error;
  const state = stateOf(run, error);
  const time = (milliseconds: string | null) => (milliseconds === null ? null : new Date(Number(milliseconds)));
  const job = {
    id: row.id,
    queue: row.queue,
    eventType: row.type,
    aggregateType: row.keytype,
    aggregateId: row.keyid,
    state,
    payload: decodePayload(row.hex === null ? row.json : Buffer.from(row.hex, "hex")),
    headers: (JSON.parse(row.headers ?? "null") as JobInfo["headers"] | null) ?? {},
    priority: Number(row.priority),
    maxRetries: row.retries === null ? null : Number(row.retries),
    attempts: Number(run.failures) + (state === "running" || state === "completed" ? 1 : 0),
    error,
    runAt: run.status === "PENDING" ? time(run.due) : null,
    createdAt: new Date(Number(row.created)),
    finishedAt: time(run.settled),
  };
  return withResult(job, state === "completed" ? run.receipt : null);
}

function stateOf({ status, failed }: JobRow, error: string | null): JobInfo["state"] {
  if (status === "PENDING") return error === null ? "waiting" : "retrying";
  if (status === "FAILED") return failed === null ? "cancelled" : "failed";
  return status === "PROCESSING" ? "running" : "completed";
}
