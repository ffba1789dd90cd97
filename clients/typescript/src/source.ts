// Recognises a source, and explains what it cannot do. The relay copies a source's rows to its store, which has their state.

import type { Driver } from "./drivers.js";
import { isPostgresError } from "./error-codes.js";
import { SourceError } from "./errors.js";
import { andThen, attempt, type MaybePromise } from "./maybe-promise.js";
import { qualified } from "./statement.js";

const SEPARATE_STORE = "this database is a source, and the relay keeps the job's state in a separate store";

const COMPARE_PAYLOAD = "let the handler compare its payload with your current row, and return if the job is outdated";

const FIXES = {
  ack: "make your writes idempotent instead: call once(conn, consumer, job.id) in their transaction, and return from the handler",
  read: "pass a connection to the store, or let the handler write its result to your own table",
  cancel: COMPARE_PAYLOAD,
  reschedule: `enqueue a new job, and ${COMPARE_PAYLOAD}`,
};

export type StoreAction = keyof typeof FIXES;

export function sourceError(action: StoreAction): SourceError {
  return new SourceError(`cannot ${action} the job: ${SEPARATE_STORE}; ${FIXES[action]}`);
}

export function offsetGrantError(readerTable: string, cause: unknown): Error {
  const fix = `run GRANT SELECT (id_offset) ON ${readerTable} TO your_user`;
  return new Error(`cannot enqueue with an idempotency key: this user may not read the source's offset; ${fix}`, { cause });
}

export function isSource(driver: Driver, schema?: string): MaybePromise<boolean> {
  if (driver.dialect === "mysql") return true;
  if (driver.dialect === "postgres") return hasTable(driver, "outbox_reader", schema);
  const sql = "SELECT name FROM pragma_table_info('outbox_tasks', ?) WHERE name = 'inserted_us'";
  return andThen(driver.query(sql, [schema ?? null]), (rows) => rows.length > 0);
}

/** Whether the SQLite file, or the PostgreSQL schema in which the connection finds `outbox_tasks`, has this table. */
export async function hasTable(driver: Driver, name: string, schema?: string): Promise<boolean> {
  const postgres = `SELECT 1 AS found FROM pg_catalog.pg_class AS tasks JOIN pg_catalog.pg_class AS other USING (relnamespace)
    WHERE tasks.oid = to_regclass($1::text) AND other.relname = $2::text`;
  const rows =
    driver.dialect === "postgres"
      ? driver.query(postgres, [qualified(schema, "outbox_tasks"), name])
      : driver.query("SELECT name FROM sqlite_master WHERE name = ?", [name]);
  return (await rows).length > 0;
}

/**
 * Returns the start of a PostgreSQL statement that needs a store. It is only parsed, so it needs no privilege, and a source
 * rejects it with an error of its own. A test before the statement would slow a store down, and an aborted transaction allows none after it.
 */
export function requireStoreSql(schema: string | undefined): string {
  const row = `CAST(NULL AS ${qualified(schema, "outbox_tasks")})`;
  return `WITH outbox_check AS (SELECT "outbox_store"."status" FROM ${row} AS outbox_store)`;
}

/**
 * Calls `run`, unless the database is a source. On PostgreSQL, its statement must start with `requireStoreSql`. On a SQLite
 * source, it must be invalid. A test before it would be a read, which can make the transaction's first write fail with SQLITE_BUSY.
 */
export function onStore<T>(
  driver: Driver,
  action: StoreAction,
  schema: string | undefined,
  run: () => MaybePromise<T>,
): MaybePromise<T> {
  if (driver.dialect === "mysql") throw sourceError(action);
  const isRefusal = (error: unknown) =>
    driver.dialect === "postgres"
      ? isPostgresError(error, "undefinedColumn", "outbox_store.status")
      : attempt(() => isSource(driver, schema), () => false);
  return attempt(run, (error) =>
    andThen(isRefusal(error), (isRefused): never => {
      throw isRefused ? sourceError(action) : error;
    }),
  );
}
