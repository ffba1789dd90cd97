// Deduplicates events with the table of the processed-events crate.

import { type Connection, execute, type PgClient, type SqliteDatabase } from "./drivers.js";
import { qualified, SQLITE_NOW } from "./statement.js";
import * as validate from "./validate.js";

interface OnceOptions {
  /** The default is `processed_events`. */
  table?: string | undefined;
  /** The table's PostgreSQL schema. The default is to use the `search_path`. */
  schema?: string | undefined;
}

/**
 * Records the event's id in the transaction of `conn`, without committing.
 *
 * @returns `true` if the event is new. Apply it in the same transaction.
 */
export function once(conn: PgClient, eventId: string, options?: OnceOptions): Promise<boolean>;
/** Records the event's id synchronously, so that you can call it inside `database.transaction`. */
export function once(conn: SqliteDatabase, eventId: string, options?: OnceOptions): boolean;
export function once(conn: Connection, eventId: string, options: OnceOptions = {}) {
  return execute(conn, () => {
    validate.options(options, ["table", "schema"]);
    const table = qualified(options.schema, validate.text("table", options.table ?? "processed_events", 50));
    const insert = (values: string) =>
      `INSERT INTO ${table} (event_id, processed_at) VALUES (${values}) ON CONFLICT (event_id) DO NOTHING`;
    const parameters = [validate.text("eventId", eventId, 1024, { lines: true })];
    return {
      postgres: [insert("$1, now()"), parameters],
      sqlite: [insert(`?, ${SQLITE_NOW}`), parameters],
      autocommitError: "so the event would count as processed even if applying it failed; begin a transaction first",
      result: (changedRows) => changedRows === 1,
    };
  });
}
