// Helpers for an application's tests. They need no relay, and work inside a test's uncommitted transaction.

import { type Driver, driverFor } from "./drivers.js";
import { Snooze } from "./errors.js";
import { UNIQUE_JOB_TYPE } from "./event.js";
import type { Connection } from "./executor.js";
import { type Handlers, handlersOf } from "./handlers.js";
import { type JobInfo, MERGED, selectJobs, SNOOZED } from "./job-info.js";
import { type AckOptions, type Job, jobForTest } from "./job.js";
import { encodeResult } from "./result.js";
import { DIALECTS, qualified, type SchemaOption } from "./statement.js";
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

const UNFINISHED = "settled_at IS NULL";

/** Returns the unfinished jobs and events that `conn` can see, oldest first. */
export async function enqueued(conn: Connection, options: EnqueuedOptions = {}): Promise<JobInfo[]> {
  validate.options(options, ["queue", "schema"]);
  const queue = validate.optionalText("queue", options.queue, 128);
  const driver = driverFor(conn);
  const jobs = await selectJobs(driver, options.schema ?? driver.schema, { where: UNFINISHED });
  return jobs.filter((job) => queue === null || job.queue === queue);
}

/**
 * Runs each due job of the worker's queues once, oldest first, including the jobs that those enqueue.
 *
 * Rejects with the error of the first handler that fails, whose job stays unchanged. `job.ack` only sets the result.
 * A unique job absorbs its waiting duplicates, which are not returned, and takes the newest payload.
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
    const candidates = await selectJobs(driver, schema, { where: delayed ? UNFINISHED : isDue(driver) });
    const jobs = candidates.filter((job) => queues.includes(job.queue) && !ran.has(job.id));
    if (jobs.length === 0) return [...ran.values()].flat();
    for (const candidate of jobs) {
      // An earlier job of this round may have absorbed a unique job, and a merge changes the payload.
      if (candidate.aggregateType === UNIQUE_JOB_TYPE) await mergeDuplicates(driver, schema, candidate.id);
      const [job] = await selectJobs(driver, schema, { id: candidate.id });
      if (!job || job.finishedAt) continue;
      const outcome = await runJob(handlers, job);
      await record(driver, schema, job.id, outcome);
      ran.set(job.id, await selectJobs(driver, schema, { id: job.id }));
    }
  }
  throw new Error(`cannot drain the jobs: they still enqueue others after ${MAX_GENERATIONS} rounds; end the cycle`);
}

/** Deletes all jobs and events, which also frees their idempotency keys. Use it between tests that commit. */
export async function reset(conn: Connection, options: SchemaOption = {}): Promise<void> {
  validate.options(options, ["schema"]);
  const driver = driverFor(conn);
  // A claim or a blocked key that an earlier test has left would hold up the next jobs with the same key.
  for (const table of ["outbox_tasks", "outbox_claims", "outbox_blocked_keys"]) {
    await driver.run(`DELETE FROM ${qualified(options.schema ?? driver.schema, table)}`, []);
  }
}

/** Returns the schema if it has the tables. A test's database can differ from the one that its worker names. */
async function ifMigrated(driver: Driver, schema: string | undefined): Promise<string | undefined> {
  if (schema === undefined || driver.dialect !== "postgres") return undefined;
  const sql = "SELECT 1 AS found FROM pg_catalog.pg_tables WHERE schemaname = $1::text AND tablename = 'outbox_tasks'";
  return (await driver.query(sql, [schema])).length > 0 ? schema : undefined;
}

/** The database's clock decides. A job that waits for an earlier one with its key counts as due. */
function isDue({ dialect }: Driver): string {
  const { now, never } = DIALECTS[dialect];
  return `${UNFINISHED} AND (nullif(available_at, ${never}) > ${now}) IS NOT TRUE`;
}

/** Returns the handler's `Snooze`, or the receipt. */
async function runJob(handlers: Handlers, info: JobInfo): Promise<Snooze | string | null> {
  const { id, queue, aggregateType, aggregateId, payload, headers, createdAt } = info;
  const maxRetries = info.maxRetries ?? handlers.policies[queue]?.max_retries;
  const attempts = { attempt: info.attempts + 1, maxAttempts: maxRetries === undefined ? undefined : maxRetries + 1 };
  let acked: AckOptions | undefined;
  const ack = ((_: Connection, options: AckOptions = {}) => Promise.resolve(void (acked = options))) as Job["ack"];
  const fields = { id, queue, eventType: info.eventType ?? "", aggregateType, aggregateId, payload, headers, createdAt, ack };
  try {
    const result = await handlers.call(jobForTest({ ...fields, ...attempts }));
    return encodeResult(acked ? acked.result : result);
  } catch (error) {
    if (error instanceof Snooze) return error;
    throw error;
  }
}

/** Applies the rules of a claim. Only jobs that have never started are merged, and those have no `last_error`. */
async function mergeDuplicates(driver: Driver, schema: string | undefined, id: string): Promise<void> {
  const { never, millisecond, id: idValue } = DIALECTS[driver.dialect];
  const table = qualified(schema, "outbox_tasks");
  const payload = `payload, content_type, headers${driver.dialect === "postgres" ? ", payload_bytes" : ""}`;
  const job = `job AS (SELECT *, '${MERGED}' || id AS merged FROM ${table}
    WHERE id = ${idValue} AND status = 'PENDING' AND last_error IS NULL)`;
  const key = "queue, aggregate_type, aggregate_id, event_type";
  const isWaiting = `status = 'PENDING' AND (${key}) = (SELECT ${key} FROM job)`;
  const maxDelay = `SELECT coalesce(nullif(available_at, ${never}), updated_at) - updated_at + 1000 * ${millisecond} FROM job`;
  await driver.run(
    `WITH ${job} UPDATE ${table} SET status = 'PUBLISHED', receipt = (SELECT merged FROM job)
    WHERE ${isWaiting} AND last_error IS NULL AND id <> (SELECT id FROM job)
      AND (${isDue(driver)} OR nullif(available_at, ${never}) - created_at <= (${maxDelay}))`,
    [id],
  );
  // Earlier jobs that keep waiting take the payload too, because they would otherwise undo this run.
  await driver.run(
    `WITH ${job}, newest AS (SELECT * FROM ${table}
      WHERE id = (SELECT id FROM job) OR receipt = (SELECT merged FROM job) ORDER BY seq DESC LIMIT 1)
    UPDATE ${table} SET (${payload}) = (SELECT ${payload} FROM newest) WHERE ${isWaiting} AND seq < (SELECT seq FROM newest)`,
    [id],
  );
}

/** Postpones the job, or completes it with a result. */
function record(driver: Driver, schema: string | undefined, id: string, outcome: Snooze | string | null) {
  const { now, millisecond, id: idValue } = DIALECTS[driver.dialect];
  const table = qualified(schema, "outbox_tasks");
  if (outcome instanceof Snooze) {
    const due = `${now} + ${Math.ceil(outcome.seconds * 1000)} * ${millisecond}`;
    return driver.run(`UPDATE ${table} SET available_at = ${due}, last_error = '${SNOOZED}' WHERE id = ${idValue}`, [id]);
  }
  const [receipt, sameId] = driver.dialect === "postgres" ? ["$1::text", "$2::text::uuid"] : ["?", "?"];
  const changes = `status = 'PUBLISHED', available_at = NULL, settled_at = ${now}, receipt = ${receipt}`;
  return driver.run(`UPDATE ${table} SET ${changes} WHERE id = ${sameId}`, [outcome, id]);
}
