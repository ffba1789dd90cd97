// Recognises a source, and explains what it cannot do. The relay copies a source's rows to its store, which has their state.

import type { Driver } from "./drivers.js";
import { SourceError } from "./errors.js";
import { andThen, attempt, type MaybePromise } from "./maybe-promise.js";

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

export function isSource(driver: Driver, schema?: string): MaybePromise<boolean> {
  if (driver.dialect !== "sqlite") return driver.dialect === "mysql";
  const sql = "SELECT name FROM pragma_table_info('outbox_tasks', ?) WHERE name = 'inserted_us'";
  return andThen(driver.query(sql, [schema ?? null]), (rows) => rows.length > 0);
}

/**
 * Calls `run`, unless the database is a source. On a SQLite source, its first statement must be invalid. A test before
 * that statement would be a read, which can make the transaction's first write fail with SQLITE_BUSY.
 */
export function onStore<T>(
  driver: Driver,
  action: StoreAction,
  schema: string | undefined,
  run: () => MaybePromise<T>,
): MaybePromise<T> {
  if (driver.dialect === "mysql") throw sourceError(action);
  return attempt(run, (error) =>
    andThen(
      attempt(() => isSource(driver, schema), () => false),
      (isRefused): never => {
        throw isRefused ? sourceError(action) : error;
      },
    ),
  );
}
