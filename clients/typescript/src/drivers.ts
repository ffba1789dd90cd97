// Runs statements on the caller's connection: synchronously on better-sqlite3, whose transactions cannot await.

import type { Connection, Executor, PgClient, Row, SqliteDatabase } from "./executor.js";
import { andThen, type MaybePromise } from "./maybe-promise.js";
import type { Parameter, Statement } from "./statement.js";
import { unsupportedConnection } from "./unsupported.js";

export type { AsyncConnection, Connection, PgClient, SqliteDatabase } from "./executor.js";

/** The common form of all connections. */
export interface Driver {
  readonly dialect: Executor["dialect"];
  /** If this is true, no method returns a promise. */
  readonly isSynchronous: boolean;
  run(sql: string, values: Parameter[]): MaybePromise<number>;
  query(sql: string, values: Parameter[]): MaybePromise<Row[]>;
  inTransaction(): MaybePromise<boolean>;
}

export interface SqliteStatement {
  run(parameters: unknown[]): { changes: number };
  all(parameters: unknown[]): Row[];
}

const NO_ACTIVE_TRANSACTION = "25P01";

// Preparing an insert compiles the table's triggers, which takes longer than running it.
const prepared = new WeakMap<SqliteDatabase, Map<string, SqliteStatement>>();

/** Runs the statement that `build` returns. `onError` is called for every error. */
export function execute<T>(conn: Connection, build: () => Statement<T>, onError?: () => void): MaybePromise<T> {
  return withDriver(conn, (driver) => runStatement(driver, build()), onError);
}

/** Calls `action` immediately. Unless the connection is synchronous, an error from `action` rejects the promise. */
export function withDriver<T>(
  conn: Connection,
  action: (driver: Driver) => MaybePromise<T>,
  onError?: () => void,
): MaybePromise<T> {
  const fail = (error: unknown): never => {
    onError?.();
    throw error;
  };
  try {
    const driver = driverFor(conn);
    return driver.isSynchronous ? action(driver) : new Promise<T>((resolve) => resolve(action(driver))).catch(fail);
  } catch (error) {
    return fail(error);
  }
}

export function runStatement<T>(driver: Driver, statement: Statement<T>): MaybePromise<T> {
  return andThen(!statement.autocommitError || driver.inTransaction(), (mayRun) => {
    if (!mayRun) throw new Error(`conn: is in autocommit mode, ${statement.autocommitError}`);
    const [sql, values] = statement[driver.dialect];
    return andThen(driver.run(sql, values), statement.result);
  });
}

export function driverFor(conn: Connection): Driver {
  const shape = (conn ?? {}) as Partial<Record<keyof Executor | keyof PgClient | keyof SqliteDatabase, unknown>>;
  if (typeof shape.query === "function") {
    if (typeof shape.escapeIdentifier === "function") return pgDriver(conn as PgClient);
    const hasDialect = shape.dialect === "postgres" || shape.dialect === "sqlite";
    if (hasDialect && typeof shape.run === "function") return executorDriver(conn as Executor);
  }
  if (typeof shape.prepare === "function" && typeof shape.inTransaction === "boolean") {
    return sqliteDriver(conn as SqliteDatabase);
  }
  throw unsupportedConnection(conn);
}

function pgDriver(client: PgClient): Driver {
  return {
    dialect: "postgres",
    isSynchronous: false,
    run: async (sql, values) => (await client.query(sql, values)).rowCount ?? 0,
    query: async (sql, values) => ((await client.query(sql, values)) as unknown as { rows: Row[] }).rows,
    inTransaction: () => acceptsSavepoint(() => client.query("SAVEPOINT outbox_client; RELEASE outbox_client")),
  };
}

function executorDriver(executor: Executor): Driver {
  // Some libraries prepare every query, so each call can have only one statement.
  const trySavepoint = async () => {
    await executor.run("SAVEPOINT outbox_client", []);
    await executor.run("RELEASE outbox_client", []);
  };
  return {
    dialect: executor.dialect,
    isSynchronous: false,
    async run(sql, values) {
      const count = await executor.run(sql, values);
      // A missing count would make `once` skip every event.
      if (Number.isInteger(count)) return count;
      throw new TypeError("conn: run did not return a count; make it resolve to the number of changed rows");
    },
    query: async (sql, values) => executor.query(sql, values),
    inTransaction: () => executor.inTransaction ?? (executor.dialect === "postgres" && acceptsSavepoint(trySavepoint)),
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
    isSynchronous: true,
    run: (sql, values) => prepare(sql, values).run(values).changes,
    query: (sql, values) => prepare(sql, values).all(values),
    inTransaction: () => database.inTransaction,
  };
}

/** Only the server knows for certain whether a transaction is open. It rejects a savepoint outside one. */
async function acceptsSavepoint(trySavepoint: () => Promise<unknown>): Promise<boolean> {
  try {
    await trySavepoint();
    return true;
  } catch (error) {
    // Sequelize has the driver's error in `original`, and other libraries have it in `cause`.
    const { code, cause, original } = error as { code?: string } & Record<"cause" | "original", { code?: string } | null>;
    if ([code, cause?.code, original?.code].includes(NO_ACTIVE_TRANSACTION)) return false;
    throw error;
  }
}
