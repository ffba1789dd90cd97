// The time at which a job or event becomes ready.

import { types } from "node:util";

import { SQLITE_NOW } from "./statement.js";
import * as validate from "./validate.js";

export interface DueOptions {
  /** The delay in seconds, measured by the database's clock. With a negative delay, the job is ready at once. */
  delay?: number | undefined;
  /** The earliest time of delivery, instead of a `delay`. With a time in the past, the job is ready at once. */
  runAt?: Date | undefined;
}

/** In milliseconds, and never negative. A `time` counts from 1970. */
export type Due = { delay: number } | { time: number };

const MAX_DELAY = 3650 * validate.DAY;

export function checkDue({ delay, runAt }: DueOptions): Due {
  if (runAt == null) {
    // A delay is often the difference of two times, and is negative if the later one has just passed.
    return { delay: Math.ceil(Math.max(validate.seconds("delay", delay ?? 0, -MAX_DELAY, MAX_DELAY), 0) * 1000) };
  }
  if (delay != null) throw new TypeError("runAt: cannot be combined with delay; pass only one of them");
  if (!types.isDate(runAt) || Number.isNaN(runAt.getTime())) throw new TypeError("runAt: must be a valid Date");
  if (runAt.getTime() > Date.now() + MAX_DELAY * 1000) throw new RangeError("runAt: must be within the next 3650 days");
  return { time: Math.max(runAt.getTime(), 0) };
}

/**
 * Returns the SQL for `available_at` on each store, and its parameter. A job that is due gets NULL, which means ready.
 * With `needsTime`, it gets the current time instead. The database finds a unique job's duplicates only among such rows.
 */
export function availableAtSql(due: Due, needsTime: boolean, postgresPlaceholder: string) {
  const milliseconds = `${postgresPlaceholder}::text::bigint * interval '1 millisecond'`;
  if ("delay" in due) {
    return {
      postgres: `clock_timestamp() + ${milliseconds}`,
      sqlite: `${SQLITE_NOW} + CAST(? AS INTEGER)`,
      value: due.delay > 0 || needsTime ? String(due.delay) : null,
    };
  }
  const postgres = `greatest(to_timestamp(0) + ${milliseconds}, statement_timestamp())`;
  const sqlite = `max(CAST(? AS INTEGER), ${SQLITE_NOW})`;
  return {
    postgres: needsTime ? postgres : `nullif(${postgres}, statement_timestamp())`,
    sqlite: needsTime ? sqlite : `nullif(${sqlite}, ${SQLITE_NOW})`,
    value: String(due.time),
  };
}
