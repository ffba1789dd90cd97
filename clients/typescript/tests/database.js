import { URL } from "node:url";

import { fromPool } from "outbox-client";

/** Converts the relay's URL of a MySQL database to the options of its drivers. */
export function mysqlOptions(url) {
  const { hostname: host, port, username: user, pathname, searchParams } = new URL(url);
  const address = searchParams.has("socket") ? { socketPath: searchParams.get("socket") } : { host, port: Number(port) };
  return { ...address, user, database: pathname.slice(1) };
}

/**
 * Returns a driver's connection, with functions that work on every database. It loads only that driver.
 * With `pooled`, enqueueing needs no transaction. The pool has one session, so settings and transactions still apply.
 */
export async function connect(url, { pooled = false } = {}) {
  if (url.startsWith("sqlite://")) {
    const { default: Database } = await import("better-sqlite3");
    const conn = new Database(url.slice("sqlite://".length), { timeout: 30_000 });
    const query = (sql) => (sql.startsWith("SELECT") ? conn.prepare(sql).all() : conn.exec(sql));
    return { conn, isPostgres: false, query, close: () => conn.close() };
  }
  if (url.startsWith("mysql://")) {
    const conn = await (await import("mysql2/promise")).createConnection(mysqlOptions(url));
    return { conn, isPostgres: false, query: async (sql) => (await conn.query(sql))[0], close: () => conn.end() };
  }
  const { default: pg } = await import("pg");
  const session = pooled ? new pg.Pool({ connectionString: url, max: 1, idleTimeoutMillis: 0 }) : new pg.Client(url);
  if (!pooled) await session.connect();
  const query = async (sql) => (await session.query(sql)).rows;
  return { conn: pooled ? fromPool(session) : session, isPostgres: true, query, close: () => session.end() };
}
