// The kinds of connection that the functions of this package accept.

import type { Parameter } from "./statement.js";

export type Row = Record<string, unknown>;

/**
 * Runs SQL in a transaction of any database library. The adapters, such as `fromDrizzle`, return one.
 *
 * Each call has one statement. Its placeholders are `$1`, `$2` and so on for PostgreSQL, and `?` for SQLite.
 */
export interface Executor {
  readonly dialect: "postgres" | "sqlite";
  /**
   * Whether the statements run in an open transaction, which `once` and `job.ack` need. If you omit it, the client
   * tests for a transaction with a savepoint on PostgreSQL, and assumes that there is none on SQLite.
   */
  readonly inTransaction?: boolean | undefined;
  /** Resolves to the number of rows that the statement changed. */
  run(sql: string, values: Parameter[]): Promise<number>;
  /** Resolves to the rows that the statement returned, as objects with a property for each column. */
  query(sql: string, values: Parameter[]): Promise<Row[]>;
}

/** A `Client` or `PoolClient` of pg. A `Pool` does not match, because it would not use your transaction. */
export interface PgClient {
  query(text: string, values?: unknown[]): Promise<{ rowCount: number | null }>;
  escapeIdentifier(name: string): string;
}

/** A `Database` of better-sqlite3. */
export interface SqliteDatabase {
  readonly inTransaction: boolean;
  prepare(sql: string): { run(parameters: unknown[]): { changes: number } };
}

export type AsyncConnection = PgClient | Executor;

export type Connection = AsyncConnection | SqliteDatabase;
