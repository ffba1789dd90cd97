// Creates and upgrades the outbox tables, without the `outbox` binary.

import { driverFor } from "./drivers.js";
import type { Connection } from "./executor.js";
import { SCRIPTS } from "./packaged-sql.js";
import { qualified, type SchemaOption } from "./statement.js";
import * as validate from "./validate.js";

const MAX_VERSION = 2 ** 31 - 1;

// A comment to SQLite. Drizzle splits a migration file at it, because its drivers take one statement at a time.
const BREAKPOINT = "\n--> statement-breakpoint\n";
const SQLITE_STATEMENT = /^CREATE TRIGGER[^]*?^END;$|^[A-Z][^]*?;$/gm;

// The schema on the search_path that has the tables. Otherwise, `public` is preferred, because it is the relay's default.
const DEFAULT_SCHEMA = `SELECT nspname::text AS name FROM pg_catalog.pg_namespace n,
    array_position(current_schemas(false), nspname) AS place,
    LATERAL (SELECT EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = n.oid AND relname = 'outbox_migrations')) t (has_tables)
  WHERE place IS NOT NULL OR (nspname = 'public' AND has_tables)
  ORDER BY has_tables DESC, NOT has_tables AND nspname = 'public' DESC, place LIMIT 1`;

/**
 * Applies the migrations that the database does not have yet. Several processes may do so at once.
 *
 * If `conn` has a transaction, you must commit it. Otherwise the migrations commit together, and a SQLite file is
 * switched to WAL mode. `schema` is for PostgreSQL. By default, the tables are where the `search_path` finds them.
 */
export async function migrate(conn: Connection, options: SchemaOption = {}): Promise<void> {
  validate.options(options, ["schema"]);
  const db = driverFor(conn);
  if (db.dialect === "postgres") {
    const schema = options.schema ?? db.schema ?? ((await db.query(DEFAULT_SCHEMA, []))[0]?.name as string | undefined);
    await db.run(migrationSql("postgres", { schema }), []);
    return;
  }
  const createMigrationsTable = migrationSql("sqlite", { ...options, after: MAX_VERSION });
  const ownsTransaction = !db.inTransaction();
  if (ownsTransaction) {
    try {
      await db.query("PRAGMA journal_mode = WAL", []);
    } catch (error) {
      // SQLite does not wait for this lock. If nothing else switches the file, the worker's engine does.
      if (!String(error).includes("database is locked")) throw error;
    }
    await db.run("BEGIN IMMEDIATE", []);
  }
  try {
    await db.run(createMigrationsTable, []);
    const [row] = await db.query("SELECT CAST(coalesce(max(version), 0) AS text) AS newest FROM _outbox_migrations", []);
    for (const sql of migrationSql("sqlite", { after: Number(row?.newest) }).split(BREAKPOINT)) await db.run(sql, []);
    if (ownsTransaction) await db.run("COMMIT", []);
  } catch (error) {
    // Some errors roll the transaction back, so that this fails too.
    if (ownsTransaction) await Promise.try(() => db.run("ROLLBACK", [])).catch(() => undefined);
    throw error;
  }
}

/**
 * Returns the migrations that are newer than version `after`, as a script without BEGIN and COMMIT.
 *
 * The PostgreSQL script is one statement, which skips the migrations that the database already has. The SQLite script
 * cannot do that, so save it in a file instead of calling this function in a migration.
 */
export function migrationSql(
  dialect: "postgres" | "sqlite",
  options: { after?: number | undefined; schema?: string | undefined } = {},
): string {
  if (!Object.hasOwn(SCRIPTS, dialect)) throw new RangeError(`dialect: is ${dialect}, must be "postgres" or "sqlite"`);
  validate.options(options, ["after", "schema"]);
  const after = validate.integer("after", options.after ?? 0, 0, MAX_VERSION);
  const script = SCRIPTS[dialect].map(([version, sql]) => (version === 0 || version > after ? sql : "")).join("");
  if (dialect === "sqlite") {
    if (options.schema != null) throw new RangeError("schema: SQLite has no schemas; leave it out");
    return (script.match(SQLITE_STATEMENT) ?? []).join(BREAKPOINT);
  }
  const name = validate.text("schema", options.schema ?? "public", 63);
  if (name.includes("$outbox")) throw new RangeError("schema: must not contain $outbox, which the script uses as a quote");
  const values: Record<string, string> = {
    "{schema}": qualified(undefined, name),
    "{schema_literal}": `'${name.replaceAll("'", "''")}'`,
    "{after}": String(after),
  };
  return script.replace(/\{\w+\}/g, (placeholder) => values[placeholder] ?? placeholder);
}
