// Deduplicates events with the table of the processed-events crate.

import { execute } from "./drivers.js";
import type { AsyncConnection, Connection, SqliteDatabase } from "./executor.js";
import { qualified, SQLITE_NOW } from "./statement.js";
import * as validate from "./validate.js";

interface OnceOptions {
  /** The message's `outbox-store` header, if it has one. Events of different databases can have the same id. */
  store?: string | undefined;
  /** The default is `processed_events`. */
  table?: string | undefined;
  /** The table's PostgreSQL schema. The default is that of `withSchema`, and then the `search_path`. */
  schema?: string | undefined;
}

/**
 * Records the event's id in the transaction of `conn`, without committing.
 *
 * @returns `true` if the event is new. Apply it in the same transaction.
 */
export function once(conn: AsyncConnection, eventId: validate.Id, options?: OnceOptions): Promise<boolean>;
/** Records the event's id synchronously, so that you can call it inside `database.transaction`. */
export function once(conn: SqliteDatabase, eventId: validate.Id, options?: OnceOptions): boolean;
export function once(conn: Connection, eventId: validate.Id, options: OnceOptions = {}) {
  return execute(conn, (defaultSchema) => {
    validate.options(options, ["store", "table", "schema"]);
    const table = qualified(options.schema ?? defaultSchema, validate.text("table", options.table ?? "processed_events", 50));
    const insert = (row: string) => `INSERT INTO ${table} (event_id, processed_at) ${row} ON CONFLICT (event_id) DO NOTHING`;
    const id = validate.id("eventId", eventId, { lines: true });
    const parameters = [options.store === undefined ? id : `${validate.text("store", options.store, 63)}:${id}`];
    return {
      postgres: [(condition) => insert(`SELECT $1, now() WHERE ${condition}`), parameters],
      sqlite: [insert(`VALUES (?, ${SQLITE_NOW})`), parameters],
      autocommitError: "so the event would count as processed even if applying it failed; begin a transaction first",
      result: (changedRows) => changedRows === 1,
    };
  });
}
