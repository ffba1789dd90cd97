// The adapter for Sequelize 6.

import type { Executor, Row } from "../executor.js";
import type { Parameter } from "../statement.js";
import { checkLibrary, unsupportedDatabase } from "../unsupported.js";
import { convertPlaceholders } from "./placeholders.js";

interface SequelizeTransaction {
  afterCommit(hook: never): unknown;
}

interface Sequelize {
  getDialect(): string;
  query(sql: string, options: never): Promise<unknown>;
}

/** Adapts a Sequelize transaction, or a Sequelize instance. */
export function fromSequelize(tx: SequelizeTransaction | Sequelize): Executor {
  checkLibrary("Sequelize", tx);
  const transaction = "afterCommit" in tx ? (tx as SequelizeTransaction & { sequelize: Sequelize }) : undefined;
  const sequelize = transaction?.sequelize ?? (tx as Sequelize);
  const dialect = sequelize.getDialect();
  if (dialect !== "postgres" && dialect !== "sqlite") throw unsupportedDatabase("Sequelize");
  const execute = (type: string, sql: string, values: Parameter[]) => {
    // With replication, Sequelize would send the type SELECT to a replica, even if the statement is an insert.
    const options = { type, transaction, useMaster: sql.startsWith("INSERT") };
    // On SQLite, Sequelize silently skips a statement that starts with a comment.
    if (values.length === 0) return sequelize.query(`/**/${sql}`, options as never);
    const escape = (text: string) => text.replace(/\B\$/g, () => "$$");
    const converted = convertPlaceholders(sql, (position) => `$${position}`, escape);
    return sequelize.query(converted, { ...options, bind: values } as never);
  };
  return {
    dialect,
    // Sequelize rejects the queries of a transaction that has ended. An instance may have a transaction through CLS.
    inTransaction: transaction && true,
    // This query type returns the number of changed rows for any statement.
    run: (sql, values) => execute("BULKUPDATE", sql, values) as Promise<number>,
    query: (sql, values) => execute("SELECT", sql, values) as Promise<Row[]>,
  };
}
