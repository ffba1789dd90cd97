// Creates and upgrades the outbox tables, without the `outbox` binary.

import { type Driver, driverFor } from "./drivers.js";
import type { Connection, Executor } from "./executor.js";
import { failsWith } from "./mysql/sql.js";
import { SCRIPTS } from "./packaged-sql.js";
import { hasTable, isSource } from "./source.js";
import { qualified, type SchemaOption } from "./statement.js";
import * as validate from "./validate.js";

interface MigrateOptions extends SchemaOption {
  /** Creates the tables of a source instead of a store. MySQL is always a source. */
  source?: boolean | undefined;
}

const MAX_VERSION = 2 ** 31 - 1;

// A comment to SQLite. Drizzle splits a migration file at it, because its drivers take one statement at a time.
const BREAKPOINT = "\n--> statement-breakpoint\n";
// MySQL's comments need a space after the dashes.
const MYSQL_BREAKPOINT = "\n-- --> statement-breakpoint\n";
const STATEMENT = /^CREATE TRIGGER[^]*?^END;$|^[A-Z][^]*?;$/gm;

// The schema on the search_path that has the tables. Otherwise, `public` is preferred, because it is the relay's default.
const DEFAULT_SCHEMA = `SELECT nspname::text AS name FROM pg_catalog.pg_namespace n,
    array_position(current_schemas(false), nspname) AS place,
    LATERAL (SELECT EXISTS (SELECT FROM pg_catalog.pg_class
      WHERE relnamespace = n.oid AND relname IN ('outbox_migrations', 'outbox_reader'))) t (has_tables)
  WHERE place IS NOT NULL OR (nspname = 'public' AND has_tables)
  ORDER BY has_tables DESC, NOT has_tables AND nspname = 'public' DESC, place LIMIT 1`;

/**
 * Applies the migrations that the database does not have yet. Several processes may do so at once.
 *
 * If `conn` has a transaction, you must commit it. Otherwise the migrations commit together, and a SQLite file is
 * switched to WAL mode. `schema` is for PostgreSQL. By default, the tables are where the `search_path` finds them.
 *
 * On MySQL, `conn` must not have a transaction, because creating a table would commit it.
 */
export async function migrate(conn: Connection, options: MigrateOptions = {}): Promise<void> {
  validate.options(options, ["schema", "source"]);
  const db = driverFor(conn);
  if (db.dialect === "postgres") {
    const schema = options.schema ?? db.schema ?? ((await db.query(DEFAULT_SCHEMA, []))[0]?.name as string | undefined);
    const script = migrationSql("postgres", { ...options, schema });
    await requireSameKind(db, options.source ?? false, schema ?? "public");
    await db.run(script, []);
    return;
  }
  const { source, schema = db.schema } = options;
  if (db.executor?.dialect === "mysql") return migrateMysql(db.executor, statementsOf("mysql", { source, schema }));
  // A store's first step is to create the table of its migrations.
  const firstStatements = statementsOf("sqlite", { source, schema, after: source ? undefined : MAX_VERSION });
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
    await requireSameKind(db, source ?? false);
    for (const sql of firstStatements) await db.run(sql, []);
    if (!source) {
      const [row] = await db.query("SELECT CAST(coalesce(max(version), 0) AS text) AS newest FROM _outbox_migrations", []);
      for (const sql of statementsOf("sqlite", { after: Number(row?.newest) })) await db.run(sql, []);
    }
    if (ownsTransaction) await db.run("COMMIT", []);
  } catch (error) {
    // Some errors roll the transaction back, so that this fails too.
    if (ownsTransaction) await Promise.try(() => db.run("ROLLBACK", [])).catch(() => undefined);
    throw error;
  }
}

async function migrateMysql(executor: Executor, statements: string[]): Promise<void> {
  // Unlike a savepoint, this statement tells an open transaction from the setting `autocommit = 0`.
  if (executor.inTransaction || (await failsWith("transactionInProgress", executor.run("SET TRANSACTION READ WRITE", [])))) {
    throw new Error(
      "cannot migrate in an open transaction, because MySQL would commit it; call migrate before the transaction begins, " +
        "or turn off the transaction of your migration",
    );
  }
  // With `autocommit = 0`, the last statement begins a transaction.
  for (const sql of [...statements, "COMMIT"]) await executor.run(sql, []);
}

/** Without a schema, the database is a SQLite file. */
async function requireSameKind(db: Driver, source: boolean, schema?: string): Promise<void> {
  const [place, other] = schema === undefined ? ["the database", "file"] : [`the schema ${schema}`, "schema"];
  if (!source && (await isSource(db, schema))) {
    throw new Error(`cannot migrate ${place} as a store, because it is a source; pass source: true`);
  }
  if (source && (await hasTable(db, "outbox_queues", schema))) {
    throw new Error(`cannot migrate ${place} as a source, because it is a store; remove source: true, or use another ${other}`);
  }
}

type ScriptOptions = MigrateOptions & { after?: number | undefined };

/**
 * Returns the migrations that are newer than version `after`, as a script without BEGIN and COMMIT.
 *
 * The PostgreSQL script is one statement, which skips the migrations that the database already has. The script of a
 * SQLite store cannot do that, so save it in a file instead of calling this function in a migration. You can run the
 * script of a source repeatedly, so `after` does not change it.
 */
export function migrationSql(dialect: "postgres" | "mysql" | "sqlite", options: ScriptOptions = {}): string {
  if (dialect === "sqlite") return statementsOf(dialect, options).join(BREAKPOINT);
  if (dialect === "mysql") return statementsOf(dialect, options).join(MYSQL_BREAKPOINT);
  if (dialect !== "postgres") throw new RangeError(`dialect: is ${String(dialect)}, must be "postgres", "mysql" or "sqlite"`);
  const { script, after } = scriptOf(dialect, options);
  const name = validate.text("schema", options.schema ?? "public", 63);
  if (name.includes("$outbox")) throw new RangeError("schema: must not contain $outbox, which the script uses as a quote");
  const values: Record<string, string> = {
    "{schema}": qualified(undefined, name),
    "{schema_literal}": `'${name.replaceAll("'", "''")}'`,
    "{after}": String(after),
  };
  return script.replace(/\{\w+\}/g, (placeholder) => values[placeholder] ?? placeholder);
}

function statementsOf(dialect: "mysql" | "sqlite", options: ScriptOptions): string[] {
  const { script } = scriptOf(dialect, options);
  if (options.schema == null) return script.match(STATEMENT) ?? [];
  if (dialect === "sqlite") throw new RangeError("schema: SQLite has no schemas; leave it out");
  throw new RangeError("schema: on MySQL, the tables are created in the connection's database; connect to that one instead");
}

function scriptOf(dialect: Executor["dialect"], options: ScriptOptions): { script: string; after: number } {
  validate.options(options, ["after", "schema", "source"]);
  const { source } = options;
  if (source != null && typeof source !== "boolean") throw new TypeError("source: must be a boolean");
  const after = validate.integer("after", options.after ?? 0, 0, MAX_VERSION);
  const parts = SCRIPTS[source && dialect !== "mysql" ? (`${dialect}-source` as const) : dialect];
  return { script: parts.map(([version, sql]) => (version === 0 || version > after ? sql : "")).join(""), after };
}
