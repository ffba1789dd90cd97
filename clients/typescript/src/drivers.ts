// Runs a statement on the caller's connection: synchronously on better-sqlite3, whose transactions cannot await.

import type { Statement } from "./statement.js";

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

export type Connection = PgClient | SqliteDatabase;

const NO_ACTIVE_TRANSACTION = "25P01";

// Preparing an insert compiles the table's triggers, which takes longer than running it.
const prepared = new WeakMap<SqliteDatabase, Map<string, ReturnType<SqliteDatabase["prepare"]>>>();

/** With pg, an error from `build` rejects the promise. `onError` is called for every error. */
export function execute<T>(conn: Connection, build: () => Statement<T>, onError?: () => void): T | Promise<T> {
  const fail = (error: unknown): never => {
    onError?.();
    throw error;
  };
  if (isPg(conn)) return executePg(conn, build).catch(fail);
  try {
    if (typeof conn?.prepare !== "function" || typeof conn.inTransaction !== "boolean") throw unsupported(conn);
    return executeSqlite(conn, build());
  } catch (error) {
    return fail(error);
  }
}

function isPg(conn: Connection): conn is PgClient {
  const client = conn as Partial<PgClient> | undefined;
  return typeof client?.query === "function" && typeof client.escapeIdentifier === "function";
}

async function executePg<T>(client: PgClient, build: () => Statement<T>): Promise<T> {
  const statement = build();
  if (statement.autocommitError) {
    // Only the server knows for certain whether a transaction is open. It rejects a savepoint outside one.
    await client.query("SAVEPOINT outbox_client; RELEASE outbox_client").catch((error: { code?: string }) => {
      throw error.code === NO_ACTIVE_TRANSACTION ? noTransaction(statement) : (error as Error);
    });
  }
  return statement.result((await client.query(...statement.postgres)).rowCount ?? 0);
}

function executeSqlite<T>(database: SqliteDatabase, statement: Statement<T>): T {
  if (statement.autocommitError && !database.inTransaction) throw noTransaction(statement);
  const [sql, parameters] = statement.sqlite;
  let cache = prepared.get(database);
  if (!cache) prepared.set(database, (cache = new Map<string, ReturnType<SqliteDatabase["prepare"]>>()));
  const query = cache.get(sql) ?? database.prepare(sql);
  cache.set(sql, query);
  return statement.result(query.run(parameters).changes);
}

function noTransaction(statement: Statement<unknown>): Error {
  return new Error(`conn: is in autocommit mode, ${statement.autocommitError}`);
}

function unsupported(conn: unknown): TypeError {
  if (conn instanceof Promise) return new TypeError("conn: is a promise; await it, and pass the connection");
  if (typeof conn === "object" && conn && "totalCount" in conn) {
    return new TypeError("conn: is a pool, which would not use your transaction; pass the client from pool.connect()");
  }
  return new TypeError("conn: is not supported; pass a pg Client or PoolClient, or a better-sqlite3 Database");
}
