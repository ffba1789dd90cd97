// Runs statements on a connection or pool of mysql2, whatever its options.

import { convertPlaceholders } from "../adapters/placeholders.js";
import { type Executor, mysqlExecutor, withDetails } from "../executor.js";
import type { Parameter } from "../statement.js";

interface PromiseApi {
  query(options: object): Promise<unknown>;
}

interface Shape {
  promise?: () => PromiseApi;
  /** The objects of mysql2/promise wrap one of these. */
  connection?: Shape;
  pool?: Shape;
  getConnection?: unknown;
  beginTransaction?: unknown;
}

/** These override the connection's options. Only a function overrides a function for `typeCast`. */
export const PLAIN_ROWS = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  typeCast: (field: { string(encoding: string): string | null }) => field.string("ascii"),
};

/** Returns `undefined` unless the value is a connection of mysql2, with promises or callbacks. */
export function fromMysqlConnection(value: unknown): Executor | undefined {
  const shape = Object(value) as Shape;
  const connection = shape.connection ?? shape;
  if (typeof connection.promise !== "function" || typeof connection.beginTransaction !== "function") return undefined;
  return withDetails(executorFor(connection.promise()), { keepsOrder: true });
}

/** Returns `undefined` unless the value is a pool of mysql2, with promises or callbacks. */
export function fromMysqlPool(value: unknown): Executor | undefined {
  const shape = Object(value) as Shape;
  const pool = shape.pool ?? shape;
  if (typeof pool.promise !== "function" || typeof pool.getConnection !== "function") return undefined;
  return { ...executorFor(pool.promise()), inTransaction: false };
}

function executorFor(api: PromiseApi): Executor {
  // The option `queryFormat` can replace the driver's placeholders, so the statement has none.
  return mysqlExecutor((sql, values) => {
    const complete = convertPlaceholders(sql, (position) => literal(values[position - 1] ?? null), String);
    return api.query({ ...PLAIN_ROWS, sql: complete });
  });
}

/** The result is the same in every `sql_mode`. */
function literal(value: Parameter): string {
  if (value === null) return "NULL";
  return typeof value === "string" && !/[^\w+/= -]/.test(value) ? `'${value}'` : `X'${Buffer.from(value).toString("hex")}'`;
}
