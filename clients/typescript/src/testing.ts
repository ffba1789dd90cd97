// Helpers for an application's tests. They need no relay, and work inside a test's uncommitted transaction.

import { type Driver, driverFor, withDriver } from "./drivers.js";
import { Snooze } from "./errors.js";
import { UNIQUE_JOB_TYPE } from "./event.js";
import type { Connection } from "./executor.js";
import { type Handlers, handlersOf } from "./handlers.js";
import { type JobInfo, toJobInfo } from "./job-info.js";
import { type AckOptions, type Job, jobForTest, TENANT_HEADER } from "./job.js";
import { encodeResult } from "./result.js";
import { isSource, sourceError } from "./source.js";
import type { SchemaOption } from "./statement.js";
import { mergeDuplicates } from "./testing/merge.js";
import { sourceTable } from "./testing/source-table.js";
import { storeTable } from "./testing/store-table.js";
import type { TestRow, TestTable } from "./testing/table.js";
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
  /** Runs the jobs as those of this tenant, whose name they get in `job.tenant`. */
  tenant?: string | undefined;
}

/** Without this limit, a job that enqueues itself would keep `drain` running forever. */
const MAX_GENERATIONS = 100;

/** Returns the unfinished jobs and events that `conn` can see, oldest first. */
export async function enqueued(conn: Connection, options: EnqueuedOptions = {}): Promise<JobInfo[]> {
  validate.options(options, ["queue", "schema"]);
  const queue = validate.optionalText("queue", options.queue, 128);
  const driver = driverFor(conn);
  const rows = await (await tableOf(driver, options.schema ?? driver.schema)).select();
  return rows.filter((row) => queue === null || row.queue === queue).map((row) => toJobInfo(row));
}

/**
 * Runs each due job of the worker's queues once, oldest first, including the jobs that those enqueue.
 *
 * Rejects with the error of the first handler that fails, whose job stays unchanged. `job.ack` only sets the result.
 * A unique job absorbs its waiting duplicates, which are not returned, and takes the newest payload.
 * On a source, a finished job is deleted, and `job.ack` fails as it does in a worker.
 *
 * @returns The state of each job after its run.
 */
export async function drain(worker: Worker, conn: Connection, options: DrainOptions = {}): Promise<JobInfo[]> {
  validate.options(options, ["queue", "delayed", "tenant", "schema"]);
  const { queue, delayed } = options;
  const tenant = validate.optionalText("tenant", options.tenant, 255);
  const handlers = handlersOf(worker);
  const driver = driverFor(conn);
  if (queue !== undefined && !handlers.queues.includes(queue)) {
    throw new RangeError(`queue: the worker has no handlers for ${queue}; use one of ${handlers.queues.join(", ")}`);
  }
  const table = await tableOf(driver, options.schema ?? driver.schema ?? (await ifMigrated(driver, handlers.schema)));
  const queues = queue === undefined ? handlers.queues : [queue];
  const ran = new Map<string, JobInfo[]>();
  for (let generation = 0; generation < MAX_GENERATIONS; generation++) {
    const isRunnable = (row: TestRow) => (delayed || row.ready === "1") && queues.includes(row.queue) && !ran.has(row.id);
    const candidates = (await table.select()).filter(isRunnable);
    if (candidates.length === 0) return [...ran.values()].flat();
    for (const candidate of candidates) {
      // An earlier job of this round may have absorbed a unique job, and a merge changes the payload.
      if (candidate.keytype === UNIQUE_JOB_TYPE) await mergeDuplicates(table, candidate);
      const [row] = await table.select({ sameAs: candidate });
      if (!row) continue;
      const outcome = await runJob(handlers, toJobInfo(row), tenant, table.isSource);
      ran.set(row.id, outcome instanceof Snooze ? await snooze(table, row, outcome) : await table.complete(row, outcome));
    }
  }
  throw new Error(`cannot drain the jobs: they still enqueue others after ${MAX_GENERATIONS} rounds; end the cycle`);
}

/** Deletes all jobs and events, which also frees their idempotency keys. Use it between tests that commit. */
export async function reset(conn: Connection, options: SchemaOption = {}): Promise<void> {
  validate.options(options, ["schema"]);
  const driver = driverFor(conn);
  await (await tableOf(driver, options.schema ?? driver.schema)).deleteAll();
}

async function tableOf(driver: Driver, schema: string | undefined): Promise<TestTable> {
  const { dialect } = driver;
  // A handler can change the search path, for example to enter a tenant's schema.
  schema ??= dialect === "postgres" ? await schemaInSearchPath(driver) : undefined;
  if (dialect === "mysql" || (await isSource(driver, schema))) return sourceTable(driver, schema);
  return storeTable(driver, dialect, schema);
}

async function schemaInSearchPath(driver: Driver): Promise<string | undefined> {
  const sql = `SELECT nspname::text AS name FROM pg_catalog.pg_class AS tasks
    JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace WHERE tasks.oid = to_regclass('outbox_tasks')`;
  const [row] = (await driver.query(sql, [])) as { name: string }[];
  return row?.name;
}

/** Returns the schema if it has the tables. A test's database can differ from the one that its worker names. */
async function ifMigrated(driver: Driver, schema: string | undefined): Promise<string | undefined> {
  if (schema === undefined || driver.dialect !== "postgres") return undefined;
  const sql = "SELECT 1 AS found FROM pg_catalog.pg_tables WHERE schemaname = $1::text AND tablename = 'outbox_tasks'";
  return (await driver.query(sql, [schema])).length > 0 ? schema : undefined;
}

/** Returns the handler's `Snooze`, or the receipt. */
async function runJob(handlers: Handlers, info: JobInfo, tenant: string | null, onSource: boolean) {
  const { id, queue, aggregateType, aggregateId, payload, createdAt } = info;
  const headers = tenant === null ? info.headers : { ...info.headers, [TENANT_HEADER]: tenant };
  const maxRetries = info.maxRetries ?? handlers.policies[queue]?.max_retries;
  const attempts = { attempt: info.attempts + 1, maxAttempts: maxRetries === undefined ? undefined : maxRetries + 1 };
  let acked: AckOptions | undefined;
  const ack = ((conn: Connection, options: AckOptions = {}) => {
    if (!onSource) return Promise.resolve(void (acked = options));
    return withDriver(conn, () => {
      throw sourceError("ack");
    });
  }) as Job["ack"];
  const fields = { id, queue, eventType: info.eventType ?? "", aggregateType, aggregateId, payload, headers, createdAt, ack };
  try {
    const result = await handlers.call(jobForTest({ ...fields, ...attempts }));
    return encodeResult(acked ? acked.result : result);
  } catch (error) {
    if (error instanceof Snooze) return error;
    throw error;
  }
}

async function snooze(table: TestTable, row: TestRow, { seconds }: Snooze): Promise<JobInfo[]> {
  await table.snooze(row, seconds);
  return (await table.select({ sameAs: row })).map((snoozed) => toJobInfo(snoozed));
}
