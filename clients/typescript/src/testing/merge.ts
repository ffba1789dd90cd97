// Merges the duplicates of a unique job, by the rules of a claim.

import { MERGED } from "../job-info.js";
import type { TestRow, TestTable } from "./table.js";

/** A request that is not due is merged if its delay exceeds that of the starting job by at most this much. */
const DELAY_TOLERANCE_MS = 1000;

export async function mergeDuplicates(table: TestTable, candidate: TestRow): Promise<void> {
  const key = ["queue", "keytype", "keyid", "type"] as const;
  const isWaiting = (row: TestRow) => row.status === "PENDING" && key.every((column) => row[column] === candidate[column]);
  const waiting = (await table.select({ sameKeyAs: candidate })).filter(isWaiting);
  // Only jobs that have never started are merged, and those have no `last_error`.
  const job = waiting.find((row) => row.id === candidate.id && row.error === null);
  if (!job) return;
  const maxDelay = Number(job.due ?? job.updated) - Number(job.updated) + DELAY_TOLERANCE_MS;
  const isSoon = (row: TestRow) => row.ready === "1" || Number(row.due) - Number(row.created) <= maxDelay;
  const merged = new Set(waiting.filter((row) => row !== job && row.error === null && isSoon(row)));
  const newest = waiting.findLast((row) => row === job || merged.has(row)) ?? job;
  // Earlier jobs that keep waiting take the payload too, because they would otherwise undo this run.
  for (const row of waiting.slice(0, waiting.indexOf(newest))) {
    if (!merged.has(row)) await table.copyPayload(newest, row);
  }
  for (const row of merged) await table.complete(row, MERGED + job.id);
}
