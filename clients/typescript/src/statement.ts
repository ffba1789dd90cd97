// A SQL statement in a form that does not depend on the database.

import type { MysqlSession } from "./mysql/session.js";
import * as validate from "./validate.js";

export type Parameter = string | Buffer | null;

export interface Statement<T> {
  /** The SQL must have no effect unless the condition is true. */
  postgres: [sql: (condition: string) => string, parameters: Parameter[]];
  sqlite: [sql: string, parameters: Parameter[]];
  /** A statement without it must run inside `onStore`. */
  mysql?: (session: MysqlSession) => Promise<T>;
  /** If set, the statement needs a transaction, and this explains why. */
  autocommitError?: string;
  /**
   * Set for an insert whose id depends on the database. PostgreSQL's statement then returns the column `id`. This query
   * selects it on SQLite, which has no RETURNING before 3.35.
   */
  selectSqliteId?: [sql: string, parameters: Parameter[]];
  /** The statement returns a row for each change, because the database does not count them. */
  returnsChangedRows?: boolean;
  /** Returns an error that gives the fix, or `undefined` to keep the database's. */
  explain?: (error: unknown) => Error | undefined;
  result: (written: Written) => T;
}

export interface Written {
  changedRows: number;
  /** The id that the database has returned, if the statement has `selectSqliteId`. */
  id?: unknown;
}

export interface SchemaOption {
  /** The outbox's PostgreSQL schema or MySQL database. The default is that of `withSchema`, and then the connection's. */
  schema?: string | undefined;
}

export const SQLITE_NOW = "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)";

/** The expressions that differ between the stores. `never` is the time of a job that waits for its key. */
export const DIALECTS = {
  postgres: { now: "clock_timestamp()", never: "'infinity'", millisecond: "interval '1 millisecond'", id: "$1::text::uuid" },
  sqlite: { now: SQLITE_NOW, never: "9223372036854775807", millisecond: "1", id: "?" },
};

export type StoreDialect = keyof typeof DIALECTS;

export function qualified(schema: string | undefined, name: string): string {
  const names = schema == null ? [name] : [validate.text("schema", schema, 63), name];
  return names.map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
}
