// The adapter for Sequelize 6.

import { type Executor, type Row, withDetails } from "../executor.js";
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

const DIALECTS = new Map<string, Executor["dialect"]>([
  ["postgres", "postgres"],
  ["mysql", "mysql"],
  ["mariadb", "mysql"],
  ["sqlite", "sqlite"],
]);

/**
 * More than one row has. With `bind`, each size of a batch would remain a prepared statement, of which a MySQL server
 * allows a limited number. Without it, Sequelize logs the values, as it does for `bulkCreate`.
 */
const MAX_MYSQL_BIND_VALUES = 20;

/** Adapts a Sequelize transaction, or a Sequelize instance. */
export function fromSequelize(tx: SequelizeTransaction | Sequelize): Executor {
  checkLibrary("Sequelize", tx);
  const transaction = "afterCommit" in tx ? (tx as SequelizeTransaction & { sequelize: Sequelize }) : undefined;
  const sequelize = transaction?.sequelize ?? (tx as Sequelize);
  const dialect = DIALECTS.get(sequelize.getDialect());
  if (!dialect) throw unsupportedDatabase("Sequelize");
  const execute = (type: string, sql: string, values: Parameter[]) => {
    // With replication, Sequelize would send the type SELECT to a replica, even if the statement writes.
    const options = { type, transaction, useMaster: true };
    // On SQLite, Sequelize silently skips a statement that starts with a comment.
    if (values.length === 0) return sequelize.query(`/**/${sql}`, options as never);
    if (dialect === "mysql" && values.length > MAX_MYSQL_BIND_VALUES) {
      return sequelize.query(sql, { ...options, replacements: values } as never);
    }
    const escape = (text: string) => text.replace(/\B\$/g, () => "$$");
    const converted = convertPlaceholders(sql, (position) => `$${position}`, escape);
    return sequelize.query(converted, { ...options, bind: values } as never);
  };
  const executor: Executor = {
    dialect,
    // Sequelize rejects the queries of a transaction that has ended. An instance may have a transaction through CLS.
    inTransaction: transaction && true,
    // This query type returns the number of changed rows for any statement.
    run: (sql, values) => execute("BULKUPDATE", sql, values) as Promise<number>,
    query: (sql, values) => execute("SELECT", sql, values) as Promise<Row[]>,
  };
  return withDetails(executor, { transaction });
}
