// Explains what to pass instead of an object that is not a supported connection.

type Shape = Record<PropertyKey, unknown>;

const hasMethod = (name: string) => (value: Shape) => typeof value[name] === "function";

/** The libraries that have an adapter, and how to recognise their objects without importing them. */
const LIBRARIES = {
  Drizzle: { adapter: "fromDrizzle", path: "drizzle", matches: hasMethod("selectDistinct") },
  Prisma: { adapter: "fromPrisma", path: "prisma", matches: hasMethod("$executeRawUnsafe") },
  Knex: { adapter: "fromKnex", path: "knex", matches: hasMethod("queryBuilder") },
  Kysely: { adapter: "fromKysely", path: "kysely", matches: hasMethod("selectNoFrom") },
  Sequelize: {
    adapter: "fromSequelize",
    path: "sequelize",
    matches: (value: Shape) => hasMethod("afterCommit")(value) || hasMethod("getDialect")(value),
  },
  "postgres.js": { adapter: "fromPostgres", path: "postgres", matches: hasMethod("unsafe") },
};

export function unsupportedConnection(conn: unknown): TypeError {
  const shape = Object(conn) as Shape;
  if (conn instanceof Promise) return new TypeError("conn: is a promise; await it, and pass the connection");
  if ("totalCount" in shape) {
    const fix = "pass the client from pool.connect(), or fromPool(pool) if you need no transaction";
    return new TypeError(`conn: is a pool, which would not use your transaction; ${fix}`);
  }
  if (hasMethod("getConnection")(shape) && hasMethod("end")(shape)) {
    const fix = "pass the connection from pool.getConnection(), or fromPool(pool) if you need no transaction";
    return new TypeError(`conn: is a pool, which would not use your transaction; ${fix}`);
  }
  for (const [library, { adapter, path, matches }] of Object.entries(LIBRARIES)) {
    if (matches(shape)) {
      return new TypeError(`conn: belongs to ${library}; pass ${adapter}(tx) from "outbox-client/${path}" instead`);
    }
  }
  return new TypeError(
    "conn: is not supported; pass a pg Client or PoolClient, a mysql2 connection, a better-sqlite3 Database, the result " +
      'of an adapter such as fromDrizzle, or an Executor with run, query and the dialect "postgres", "mysql" or "sqlite"',
  );
}

/** Checks the argument of an adapter. */
export function checkLibrary(library: keyof typeof LIBRARIES, tx: unknown): void {
  const { adapter, matches } = LIBRARIES[library];
  if (matches(Object(tx) as Shape)) return;
  const fix = tx instanceof Promise ? "await the promise first" : `pass a transaction of ${library}`;
  throw new TypeError(`tx: is not an object of ${library}, so ${adapter} cannot use it; ${fix}`);
}

export function unsupportedDatabase(library: keyof typeof LIBRARIES): TypeError {
  return new TypeError(`tx: ${library} is connected to an unsupported database; use PostgreSQL, MySQL, MariaDB or SQLite`);
}
