// The adapter for Drizzle ORM.

import type { Executor, SqliteDatabase, SqliteStatement } from "../executor.js";
import { detailsOf, postgresExecutor, withDetails } from "../executor.js";
import { fromMysqlConnection, fromMysqlPool } from "../mysql/mysql2.js";
import { checkLibrary } from "../unsupported.js";

interface DrizzlePostgres {
  execute(query: never): PromiseLike<unknown>;
  selectDistinctOn: unknown;
}

interface DrizzleMysql {
  execute(query: never): PromiseLike<unknown>;
  selectDistinct: unknown;
}

interface DrizzleSqlite {
  run(query: never): { changes: number };
  selectDistinct: unknown;
}

// The statement cache belongs to the object that `fromDrizzle` returns, so each database keeps the same one.
const guarded = new WeakMap<SqliteDatabase, SqliteDatabase>();

/** Adapts a Drizzle transaction or database that uses pg, postgres.js or mysql2. */
export function fromDrizzle(tx: DrizzlePostgres | DrizzleMysql): Executor;
/** Adapts a Drizzle transaction or database that uses better-sqlite3. Calls with the result are synchronous. */
export function fromDrizzle(tx: DrizzleSqlite): SqliteDatabase;
export function fromDrizzle(tx: DrizzlePostgres | DrizzleMysql | DrizzleSqlite): Executor | SqliteDatabase {
  checkLibrary("Drizzle", tx);
  if ("selectDistinctOn" in tx) return fromPostgres(tx);
  // Only the driver knows whether the transaction is still open.
  const database = (tx as { session?: { client?: SqliteDatabase } }).session?.client;
  const mysql = fromMysqlConnection(database) ?? fromMysqlPool(database);
  if (mysql) return withDetails(mysql, { ...detailsOf(mysql), transaction: "rollback" in tx ? tx : undefined });
  if (typeof database?.inTransaction !== "boolean") {
    throw new TypeError("tx: fromDrizzle supports pg, postgres.js, mysql2 and better-sqlite3; for others, write an Executor");
  }
  if (!("rollback" in tx)) return database;
  const guard = guarded.get(database) ?? onlyInTransaction(database);
  guarded.set(database, guard);
  return guard;
}

function fromPostgres(tx: DrizzlePostgres): Executor {
  const executor = postgresExecutor(async (sql, params) => {
    try {
      // This is the part of Drizzle's `SQL` class that `execute` uses, so that this package need not import Drizzle.
      return await tx.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) } as never);
    } catch (error) {
      // Drizzle's own error has the payload in its message, and not the reason for the failure.
      throw error instanceof Error && "params" in error && error.cause ? (error.cause as Error) : error;
    }
  });
  return withDetails(executor, { keepsOrder: true, transaction: "rollback" in tx ? tx : undefined });
}

/** better-sqlite3 ends a transaction at the callback's first `await`, and later statements would commit on their own. */
function onlyInTransaction(database: SqliteDatabase): SqliteDatabase {
  return {
    get inTransaction() {
      return database.inTransaction;
    },
    prepare(sql): SqliteStatement {
      const statement = database.prepare(sql) as SqliteStatement;
      const checked = () => {
        if (database.inTransaction) return statement;
        throw new Error("conn: the transaction has ended; with better-sqlite3, its callback must not be async");
      };
      return { run: (values) => checked().run(values), all: (values) => checked().all(values) };
    },
  };
}
