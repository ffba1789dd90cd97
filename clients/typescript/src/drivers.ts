// Runs statements on the caller's connection: synchronously on better-sqlite3, whose transactions cannot await.

import { isPostgresError } from "./error-codes.js";
import type { AsyncConnection, Connection, Executor, MysqlPool, PgClient, PgPool, Row, SqliteDatabase } from "./executor.js";
import { detailsOf, noTransactionError, postgresExecutor, type SqliteStatement, withDetails } from "./executor.js";
import { andThen, attempt, type MaybePromise } from "./maybe-promise.js";
import { fromMysqlConnection, fromMysqlPool } from "./mysql/mysql2.js";
import { MysqlSession } from "./mysql/session.js";
import type { Parameter, Statement, Written } from "./statement.js";
import { runInTransaction } from "./transaction-guard.js";
import { unsupportedConnection } from "./unsupported.js";
import * as validate from "./validate.js";

/** The common form of all connections. */
export interface Driver {
  readonly dialect: Executor["dialect"];
  /** Without an executor, no method returns a promise. */
  readonly executor?: Executor;
  /** The default for the option `schema`. */
  readonly schema?: string | undefined;
  run(sql: string, values: Parameter[]): MaybePromise<number>;
  query(sql: string, values: Parameter[]): MaybePromise<Row[]>;
  /** If this is undefined on PostgreSQL or MySQL, only the server knows. */
  inTransaction(): boolean | undefined;
}

const WRITE_NEEDS_TRANSACTION =
  "so the call would commit without your writes; begin a transaction first, or pass fromPool(pool) if it needs none";

/** Only the error for a missing function has its signature, in any language. */
const MISSING_OBJECTS: [pattern: RegExp, failure: string][] = [
  [/outbox_id_for_key\(text, text\)/, "cannot enqueue with an idempotency key: the function outbox_id_for_key"],
  [/outbox_cancel_job\(uuid\)/, "cannot cancel the job: the function outbox_cancel_job"],
  [/outbox_reschedule_job\(uuid, /, "cannot reschedule the job: the function outbox_reschedule_job"],
  [/no such table: .*outbox_waiting_jobs/, "cannot change the job: the view outbox_waiting_jobs"],
];

// Preparing an insert compiles the table's triggers, which takes longer than running it.
const prepared = new WeakMap<SqliteDatabase, Map<string, SqliteStatement>>();

/** Runs the statement that `build` returns. */
export function execute<T>(conn: Connection, build: (defaultSchema: string | undefined) => Statement<T>): MaybePromise<T> {
  return withDriver(conn, (driver) => runStatement(driver, build(driver.schema)));
}

/** Calls `action` immediately. Unless the connection is synchronous, an error from `action` rejects the promise. */
export function withDriver<T>(conn: Connection, action: (driver: Driver) => MaybePromise<T>): MaybePromise<T> {
  const driver = driverFor(conn);
  return driver.executor ? Promise.try(action, driver) : action(driver);
}

export function runStatement<T>(driver: Driver, statement: Statement<T>): MaybePromise<T> {
  const { executor } = driver;
  if (executor?.dialect === "mysql" && statement.mysql) {
    return statement.mysql(new MysqlSession(executor, statement.autocommitError ?? detailsOf(executor).autocommitError));
  }
  const explain = (error: unknown): never => {
    throw statement.explain?.(error) ?? explainMissingObject(error) ?? error;
  };
  return andThen(attempt(() => write(driver, statement), explain), statement.result);
}

function write(driver: Driver, statement: Statement<unknown>): MaybePromise<Written> {
  const { executor, dialect } = driver;
  const { postgres, sqlite, selectSqliteId } = statement;
  const details = executor ? detailsOf(executor) : {};
  const autocommitError = statement.autocommitError ?? details.autocommitError;
  const inTransaction = driver.inTransaction();
  if (executor && dialect === "postgres" && inTransaction === undefined && (details.transaction || autocommitError)) {
    return runInTransaction(executor, statement).then((written) => {
      if (written === null) throw noTransactionError(details.transaction, autocommitError);
      return written;
    });
  }
  if (autocommitError && !inTransaction) throw noTransactionError(undefined, autocommitError);
  const [sql, values] = dialect === "postgres" ? [postgres[0]("true"), postgres[1]] : sqlite;
  if (statement.returnsChangedRows || (dialect === "postgres" && selectSqliteId)) {
    return andThen(driver.query(sql, values), (rows) => ({ changedRows: rows.length, id: rows[0]?.id }));
  }
  return andThen(driver.run(sql, values), (changedRows): MaybePromise<Written> => {
    // A missing count would make `once` skip every event.
    if (!Number.isInteger(changedRows)) {
      throw new TypeError("conn: run did not return a count; make it resolve to the number of changed rows");
    }
    if (!selectSqliteId || changedRows === 0) return { changedRows };
    // A read before the transaction's first write could make that write fail with SQLITE_BUSY.
    return andThen(driver.query(...selectSqliteId), (rows) => ({ changedRows, id: rows[0]?.id }));
  });
}

function explainMissingObject(error: unknown): Error | undefined {
  const failure = isPostgresError(error, "undefinedType", "outbox_tasks")
    ? "cannot change the job: the table outbox_tasks"
    : MISSING_OBJECTS.find(([pattern]) => pattern.test(String(error)))?.[1];
  if (failure === undefined) return undefined;
  const fix = "run `outbox migrate up` or your application's migrations, and check the option `schema`";
  return new Error(`${failure} does not exist; ${fix}`, { cause: error });
}

/** Returns a connection on which all functions of this package use the tables in this PostgreSQL schema or MySQL database. */
export function withSchema(conn: AsyncConnection, schema: string): Executor {
  const { executor } = driverFor(conn);
  if (!executor || executor.dialect === "sqlite") throw new TypeError("conn: SQLite has no schemas; use it without withSchema");
  const copy: Executor = {
    dialect: executor.dialect,
    get inTransaction() {
      return executor.inTransaction;
    },
    run: (sql, values) => executor.run(sql, values),
    query: (sql, values) => executor.query(sql, values),
  };
  return withDetails(copy, { ...detailsOf(executor), schema: validate.text("schema", schema, 63) });
}

/** Adapts a `Pool` of pg or mysql2, for calls that need no transaction. Each job or event then commits on its own. */
export function fromPool(pool: PgPool | MysqlPool): Executor {
  const mysql = fromMysqlPool(pool);
  if (mysql) return mysql;
  if (typeof (pool as Partial<PgPool> | undefined)?.totalCount !== "number") {
    throw new TypeError("pool: must be a pg Pool or a mysql2 Pool; pass a client or a connection without fromPool");
  }
  return { ...postgresExecutor((sql, values) => (pool as PgPool).query(sql, values)), inTransaction: false };
}

export function driverFor(conn: Connection): Driver {
  const shape = (conn ?? {}) as Partial<Record<keyof Executor | keyof PgClient | keyof SqliteDatabase, unknown>>;
  if (typeof shape.query === "function") {
    if (typeof shape.escapeIdentifier === "function") {
      const executor = postgresExecutor((sql, values) => (conn as PgClient).query(sql, values));
      return executorDriver(withDetails(executor, { keepsOrder: true, autocommitError: WRITE_NEEDS_TRANSACTION }));
    }
    const mysql = fromMysqlConnection(conn);
    if (mysql) return executorDriver(withDetails(mysql, { ...detailsOf(mysql), autocommitError: WRITE_NEEDS_TRANSACTION }));
    const hasDialect = shape.dialect === "postgres" || shape.dialect === "mysql" || shape.dialect === "sqlite";
    if (hasDialect && typeof shape.run === "function") return executorDriver(conn as Executor);
  }
  if (typeof shape.prepare === "function" && typeof shape.inTransaction === "boolean") {
    return sqliteDriver(conn as SqliteDatabase);
  }
  throw unsupportedConnection(conn);
}

function executorDriver(executor: Executor): Driver {
  return {
    dialect: executor.dialect,
    executor,
    schema: detailsOf(executor).schema,
    run: async (sql, values) => executor.run(sql, values),
    query: async (sql, values) => executor.query(sql, values),
    inTransaction: () => executor.inTransaction,
  };
}

function sqliteDriver(database: SqliteDatabase): Driver {
  const cache = prepared.get(database) ?? new Map<string, SqliteStatement>();
  prepared.set(database, cache);
  const prepare = (sql: string, values: Parameter[]) => {
    const statement = cache.get(sql) ?? (database.prepare(sql) as SqliteStatement);
    // Statements without values, such as migrations, seldom run twice.
    if (values.length > 0) cache.set(sql, statement);
    return statement;
  };
  return {
    dialect: "sqlite",
    run: (sql, values) => prepare(sql, values).run(values).changes,
    query: (sql, values) => prepare(sql, values).all(values),
    inTransaction: () => database.inTransaction,
  };
}
