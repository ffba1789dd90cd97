// The kinds of connection that the functions of this package accept.

import type { Parameter } from "./statement.js";

export type Row = Record<string, unknown>;

/**
 * Runs SQL in a transaction of any database library. The adapters, such as `fromDrizzle`, return one.
 *
 * Each call has one statement. Its placeholders are `$1`, `$2` and so on for PostgreSQL, and `?` for MySQL and SQLite.
 * After the transaction has ended, `run` and `query` must reject.
 */
export interface Executor {
  readonly dialect: "postgres" | "mysql" | "sqlite";
  /**
   * Whether the statements run in an open transaction, which `once` and `job.ack` need. If you omit it, the client
   * tests for a transaction in SQL on PostgreSQL and MySQL, and assumes that there is none on SQLite.
   */
  readonly inTransaction?: boolean | undefined;
  /** Resolves to the number of rows that the statement changed. */
  run(sql: string, values: Parameter[]): Promise<number>;
  /** Resolves to the statement's rows, as objects with a property for each column. It can write, so never use a replica. */
  query(sql: string, values: Parameter[]): Promise<Row[]>;
}

/** The key under which an executor of either build has its `Details`. */
export const DETAILS = Symbol.for("outbox-client.executorDetails");

/** What this package knows about the executors that it has created. */
export interface Details {
  schema?: string;
  /** The library runs statements in the order of the calls, even after the end of their transaction. */
  keepsOrder?: boolean;
  /** The library's transaction object, if the executor belongs to one. */
  transaction?: object | undefined;
  /** If set, even an enqueue needs a transaction, and this explains why. */
  autocommitError?: string;
}

export function withDetails(executor: Executor, details: Details): Executor {
  return Object.assign(executor, { [DETAILS]: details });
}

export function detailsOf(executor: Executor): Details {
  return (executor as { [DETAILS]?: Details })[DETAILS] ?? {};
}

export function noTransactionError(transaction: Details["transaction"], autocommitError: string | undefined): Error {
  if (!transaction) return new Error(`conn: is in autocommit mode, ${autocommitError}`);
  return new Error("conn: the transaction has ended, so nothing was written; await this call inside the transaction");
}

/** postgres.js returns an array with `count`, and pg returns an object. */
type PostgresResult = (Row[] & { count: number | null }) | { rows: Row[]; rowCount: number | null };

/** Creates the executor of a library that returns the rows and the count together. Statements such as DO have no count. */
export function postgresExecutor(execute: (sql: string, values: Parameter[]) => PromiseLike<unknown>): Executor {
  const resultOf = async (sql: string, values: Parameter[]) => {
    const result = (await execute(sql, values)) as PostgresResult;
    return Array.isArray(result) ? { rows: [...result], rowCount: result.count } : result;
  };
  return {
    dialect: "postgres",
    // The count of an unknown driver stays undefined, which the caller rejects.
    run: (sql, values) => resultOf(sql, values).then(({ rowCount }) => (rowCount === null ? 0 : rowCount)),
    query: (sql, values) => resultOf(sql, values).then(({ rows }) => rows),
  };
}

/** Creates the executor of a library that returns the result of mysql2, which is the rows or a count, and the fields. */
export function mysqlExecutor(execute: (sql: string, values: Parameter[]) => PromiseLike<unknown>): Executor {
  return {
    dialect: "mysql",
    run: async (sql, values) => ((await execute(sql, values)) as [{ affectedRows: number }])[0].affectedRows,
    query: async (sql, values) => ((await execute(sql, values)) as [Row[]])[0],
  };
}

/** A `Client` or `PoolClient` of pg. A `Pool` does not match, because it would not use your transaction. */
export interface PgClient {
  query(text: string, values?: unknown[]): Promise<{ rowCount: number | null }>;
  escapeIdentifier(name: string): string;
}

/** A `Pool` of pg. */
export interface PgPool extends Pick<PgClient, "query"> {
  readonly totalCount: number;
}

/** A `Connection` or `PoolConnection` of mysql2. A `Pool` does not match, because it would not use your transaction. */
export interface MysqlConnection {
  readonly threadId: number;
  beginTransaction(callback: never): unknown;
  readonly getConnection?: never;
}

/** A `Pool` of mysql2. */
export interface MysqlPool {
  getConnection(callback: never): unknown;
  releaseConnection(connection: never): unknown;
}

/** A `Database` of better-sqlite3. */
export interface SqliteDatabase {
  readonly inTransaction: boolean;
  prepare(sql: string): Pick<SqliteStatement, "run">;
}

export interface SqliteStatement {
  run(parameters: unknown[]): { changes: number };
  all(parameters: unknown[]): Row[];
}

export type AsyncConnection = PgClient | MysqlConnection | Executor;

export type Connection = AsyncConnection | SqliteDatabase;

/** With better-sqlite3, such a function is synchronous, so that you can call it inside `database.transaction`. */
export interface DatabaseCall<Arguments extends unknown[], Result> {
  (conn: AsyncConnection, ...values: Arguments): Promise<Result>;
  (conn: SqliteDatabase, ...values: Arguments): Result;
}
