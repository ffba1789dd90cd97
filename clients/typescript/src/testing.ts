// Helpers for an application's tests. They need no relay, and work inside a test's uncommitted transaction.

import { type Driver, driverFor } from "./drivers.js";
import { Snooze } from "./errors.js";
import { UNIQUE_JOB_TYPE } from "./event.js";
import type { Connection } from "./executor.js";
import { handlersOf } from "./handlers.js";
import { type Condition, hasId, type JobInfo, selectJobs, SNOOZED } from "./job-info.js";
import { jobForTest } from "./job.js";
import { qualified, type SchemaOption, SQLITE_NOW } from "./statement.js";
import * as validate from "./validate.js";
import type { Worker } from "./worker.js";

export { jobForTest };

interface EnqueuedOptions extends SchemaOption {
  /** Leaves out the jobs of other queues. */
  queue?: string | undefined;
}

interface DrainOptions extends EnqueuedOptions {
  /** Also runs the jobs that are not due yet. */
  delayed?: boolean | undefined;
}

/** Without this limit, a job that enqueues itself would keep `drain` running forever. */
const MAX_GENERATIONS = 100;

const UNFINISHED: Condition = { postgres: "settled_at IS NULL", sqlite: "settled_at IS NULL", values: [] };

// The database's clock decides. A job that waits for an earlier one with its key has an infinite `available_at`.
const DUE: Condition = {
  postgres: "settled_at IS NULL AND (nullif(available_at, 'infinity') > clock_timestamp()) IS NOT TRUE",
  sqlite: `settled_at IS NULL AND (nullif(available_at, 9223372036854775807) > ${SQLITE_NOW}) IS NOT TRUE`,
  values: [],
};

/** Returns the unfinished jobs and events that `conn` can see, oldest first. */
export async function enqueued(conn: Connection, options: EnqueuedOptions = {}): Promise<JobInfo[]> {
  validate.options(options, ["queue", "schema"]);
  const queue = validate.optionalText("queue", options.queue, 128);
  const driver = driverFor(conn);
  const jobs = await selectJobs(driver, options.schema ?? driver.schema, UNFINISHED);
  return jobs.filter((job) => queue === null || job.queue === queue);
}

/**
 * Runs each due job of the worker's queues once, oldest first, including the jobs that those enqueue.
 *
 * Rejects with the error of the first handler that fails, whose job stays unchanged. `job.ack` does nothing here.
 * A unique job absorbs its waiting duplicates, which are not returned.
 *
 * @returns The state of each job after its run.
 */
export async function drain(worker: Worker, conn: Connection, options: DrainOptions = {}): Promise<JobInfo[]> {
  validate.options(options, ["queue", "delayed", "schema"]);
  const { queue, delayed } = options;
  const handlers = handlersOf(worker);
  const driver = driverFor(conn);
  if (queue !== undefined && !handlers.queues.includes(queue)) {
    throw new RangeError(`queue: the worker has no handlers for ${queue}; use one of ${handlers.queues.join(", ")}`);
  }
  const schema = options.schema ?? driver.schema ?? (await ifMigrated(driver, handlers.schema));
  const queues = queue === undefined ? handlers.queues : [queue];
  const ran = new Map<string, JobInfo[]>();
  for (let generation = 0; generation < MAX_GENERATIONS; generation++) {
    const candidates = await selectJobs(driver, schema, delayed ? UNFINISHED : DUE);
    const jobs = candidates.filter((job) => queues.includes(job.queue) && !ran.has(job.id));
    if (jobs.length === 0) return [...ran.values()].flat();
    for (const job of jobs) {
      if (job.aggregateType === UNIQUE_JOB_TYPE) {
        // An earlier job of this round may have absorbed it.
        const [current] = await selectJobs(driver, schema, hasId(job.id));
        if (current?.finishedAt) continue;
        await mergeDuplicates(driver, schema, job.id);
      }
      const maxRetries = job.maxRetries ?? handlers.policies[job.queue]?.max_retries ?? null;
      const outcome = await handlers.call(toJob({ ...job, maxRetries })).catch((error: unknown) => {
        if (error instanceof Snooze) return error;
        throw error;
      });
      await record(driver, schema, job.id, outcome);
      ran.set(job.id, await selectJobs(driver, schema, hasId(job.id)));
    }
  }
  throw new Error(`cannot drain the jobs: they still enqueue others after ${MAX_GENERATIONS} rounds; end the cycle`);
}

/** Deletes all jobs and events, which also frees their idempotency keys. Use it between tests that commit. */
export async function reset(conn: Connection, options: SchemaOption = {}): Promise<void> {
  validate.options(options, ["schema"]);
  const driver = driverFor(conn);
  await driver.run(`DELETE FROM ${qualified(options.schema ?? driver.schema, "outbox_tasks")}`, []);
}

/** Returns the schema if it has the tables. A test's database can differ from the one that its worker names. */
async function ifMigrated(driver: Driver, schema: string | undefined): Promise<string | undefined> {
  if (schema === undefined || driver.dialect !== "postgres") return undefined;
  const sql = "SELECT 1 AS found FROM pg_catalog.pg_tables WHERE schemaname = $1::text AND tablename = 'outbox_tasks'";
  return (await driver.query(sql, [schema])).length > 0 ? schema : undefined;
}

function toJob({ id, queue, eventType, aggregateType, aggregateId, payload, headers, createdAt, ...job }: JobInfo) {
  const attempts = { attempt: job.attempts + 1, ...(job.maxRetries !== null && { maxAttempts: job.maxRetries + 1 }) };
  const fields = { id, queue, aggregateType, aggregateId, payload, headers, createdAt };
  return jobForTest({ ...fields, ...attempts, eventType: eventType ?? "" });
}

/** As in a claim, only jobs that have never started take part. Those have no `last_error`. */
function mergeDuplicates(driver: Driver, schema: string | undefined, id: string) {
  const [receipt, otherThan, sameAs] =
    driver.dialect === "postgres" ? ["$1::text", "$2::text::uuid", "$3::text::uuid"] : ["?", "?", "?"];
  const [table, columns] = [qualified(schema, "outbox_tasks"), "queue, aggregate_type, aggregate_id, event_type"];
  const sql = `UPDATE ${table} SET status = 'PUBLISHED', receipt = ${receipt}
    WHERE status = 'PENDING' AND last_error IS NULL AND id <> ${otherThan}
      AND (${columns}) = (SELECT ${columns} FROM ${table} WHERE id = ${sameAs} AND last_error IS NULL)`;
  return driver.run(sql, [`merged into ${id}`, id, id]);
}

/** Postpones the job, or completes it with a result. */
function record(driver: Driver, schema: string | undefined, id: string, outcome: Snooze | string | undefined) {
  const isPostgres = driver.dialect === "postgres";
  const [now, value, idValue] = isPostgres ? ["clock_timestamp()", "$1::text", "$2::text::uuid"] : [SQLITE_NOW, "?", "?"];
  const update = (changes: string, parameter: string | null) =>
    driver.run(`UPDATE ${qualified(schema, "outbox_tasks")} SET ${changes} WHERE id = ${idValue}`, [parameter, id]);
  if (outcome instanceof Snooze) {
    const delay = `CAST(${value} AS bigint)${isPostgres ? " * interval '1 millisecond'" : ""}`;
    return update(`available_at = ${now} + ${delay}, last_error = '${SNOOZED}'`, String(Math.ceil(outcome.seconds * 1000)));
  }
  return update(`status = 'PUBLISHED', available_at = NULL, settled_at = ${now}, receipt = ${value}`, outcome ?? null);
}
