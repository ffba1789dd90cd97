// The adapter for Knex.

import { type Executor, mysqlExecutor, postgresExecutor, type Row, withDetails } from "../executor.js";
import { PLAIN_ROWS } from "../mysql/mysql2.js";
import type { Parameter } from "../statement.js";
import { checkLibrary, unsupportedDatabase } from "../unsupported.js";
import { convertPlaceholders } from "./placeholders.js";

interface KnexTransaction {
  readonly client: { dialect: string; driverName?: string; acquireConnection?(): Promise<{ serialize(): void }> };
  readonly isTransaction?: boolean | undefined;
  raw(sql: string, bindings?: never): PromiseLike<unknown> & { options?(options: never): unknown };
}

/** Adapts a Knex transaction, or a Knex instance. */
export function fromKnex(tx: KnexTransaction): Executor {
  checkLibrary("Knex", tx);
  // Knex rejects the queries of a transaction that has ended.
  const inTransaction = tx.isTransaction === true;
  if (tx.client.dialect === "sqlite3") {
    // By default, the sqlite3 driver runs a connection's statements in parallel. A ROLLBACK could overtake a write, which
    // would then commit on its own. A transaction already has its connection, so this precedes the first write.
    // better-sqlite3 also has a method `serialize`, but that one copies the whole database.
    if (inTransaction && tx.client.driverName === "sqlite3") {
      void tx.client.acquireConnection?.().then((connection) => connection.serialize());
    }
    const query = (sql: string, values: Parameter[]) => raw(tx, sql, values) as Promise<Row[]>;
    const run = async (sql: string, values: Parameter[]) => {
      // With the sqlite3 driver, a raw query reports no count.
      const isWrite = /^(INSERT|UPDATE|DELETE)\b[^;]*$/.test(sql);
      const rows = await query(isWrite ? `${sql} RETURNING 1` : sql, values);
      return isWrite ? rows.length : 0;
    };
    return { dialect: "sqlite", inTransaction, run, query };
  }
  if (tx.client.dialect === "mysql") {
    const options = tx.client.driverName === "mysql2" ? PLAIN_ROWS : undefined;
    const executor = { ...mysqlExecutor((sql, values) => raw(tx, sql, values, options)), inTransaction };
    return withDetails(executor, { transaction: inTransaction ? tx : undefined });
  }
  if (tx.client.dialect !== "postgresql") throw unsupportedDatabase("Knex");
  const escape = (text: string) => text.replaceAll("?", "\\?");
  const execute = (sql: string, values: Parameter[]) =>
    raw(tx, values.length > 0 ? convertPlaceholders(sql, () => "?", escape) : escape(sql), values);
  return { ...postgresExecutor(execute), inTransaction };
}

async function raw(tx: KnexTransaction, sql: string, values: Parameter[], options?: object): Promise<unknown> {
  try {
    const query = values.length > 0 ? tx.raw(sql, values as never) : tx.raw(sql);
    if (options) query.options?.(options as never);
    return await query;
  } catch (error) {
    // Knex puts the statement before the driver's message. On MySQL and SQLite, that text includes the payload.
    if (error instanceof Error && "code" in error) {
      const { message, stack } = error;
      error.message = message.replace(/^.* - /s, "");
      error.stack = stack?.replace(message, () => error.message);
    }
    throw error;
  }
}
