/** Returns a driver's connection, with functions that work on both databases. It loads only that driver. */
export async function connect(url) {
  if (url.startsWith("sqlite://")) {
    const { default: Database } = await import("better-sqlite3");
    const conn = new Database(url.slice("sqlite://".length), { timeout: 30_000 });
    const query = (sql) => (sql.startsWith("SELECT") ? conn.prepare(sql).all() : conn.exec(sql));
    return { conn, isPostgres: false, query, close: () => conn.close() };
  }
  const { default: pg } = await import("pg");
  const conn = new pg.Client(url);
  await conn.connect();
  return { conn, isPostgres: true, query: async (sql) => (await conn.query(sql)).rows, close: () => conn.end() };
}
