// The parts of a statement on MySQL or MariaDB that no setting of the connection can change.

import { codeOf } from "../error-codes.js";
import * as validate from "../validate.js";

/** The placeholder for a value from `encodeBytes`. The server does not convert bytes from the connection's character set. */
export const BYTES = "FROM_BASE64(?)";

/** A driver that puts the values into the statement would double the size of a `Buffer`, so this uses Base64. */
export function encodeBytes(value: string | Buffer | null): string | null {
  if (value === null) return null;
  // The server ignores the space. MariaDB's mode EMPTY_STRING_IS_NULL would turn an empty value into NULL.
  return (typeof value === "string" ? Buffer.from(value) : value).toString("base64") || " ";
}

/** Backticks quote a name in every `sql_mode`. */
export function mysqlTable(database: string | undefined, table: string): string {
  const quote = (field: string, name: string) => {
    if (name.includes("?")) throw new RangeError(`${field}: must not contain ?, which MySQL drivers take for a placeholder`);
    return `\`${name.replaceAll("`", "``")}\``;
  };
  return (database == null ? "" : `${quote("schema", validate.text("schema", database, 63))}.`) + quote("table", table);
}

export const MYSQL_ERRORS = {
  duplicateKey: 1062,
  tableAccessDenied: 1142,
  columnAccessDenied: 1143,
  cannotPrepare: 1295,
  missingSavepoint: 1305,
  transactionInProgress: 1568,
};

export function isMysqlError(error: unknown, name: keyof typeof MYSQL_ERRORS): boolean {
  return Number(codeOf(error, "errno")) === MYSQL_ERRORS[name];
}

/** Resolves to whether the statement has failed with this error. It rejects with any other. */
export async function failsWith(name: keyof typeof MYSQL_ERRORS, statement: Promise<unknown>): Promise<boolean> {
  try {
    await statement;
    return false;
  } catch (error) {
    if (isMysqlError(error, name)) return true;
    throw error;
  }
}
