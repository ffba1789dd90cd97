// Deduplicates events with the table of the processed-events crate.

import { execute } from "./drivers.js";
import type { Connection, DatabaseCall } from "./executor.js";
import type { MysqlSession } from "./mysql/session.js";
import { BYTES, encodeBytes, failsWith, mysqlTable } from "./mysql/sql.js";
import { qualified, SQLITE_NOW } from "./statement.js";
import * as validate from "./validate.js";

interface OnceOptions {
  /** The message's `outbox-store` header, if it has one. Events of different databases can have the same id. */
  store?: string | null | undefined;
  /** The default is `processed_events`. */
  table?: string | undefined;
  /** The table's PostgreSQL schema or MySQL database. The default is that of `withSchema`, and then the connection's. */
  schema?: string | undefined;
}

type OnceArguments = [consumer: string, eventId: validate.Id, options?: OnceOptions];

const USAGE = 'call once(conn, "billing", eventId, options), where "billing" is a name that your consumer never changes';

/**
 * Records the event's id for this consumer in the transaction of `conn`, without committing.
 *
 * @returns `true` if the event is new to the consumer. Apply it in the same transaction.
 */
export const once = ((conn: Connection, ...[consumer, eventId, options = {}]: OnceArguments) => {
  return execute(conn, (defaultSchema) => {
    if (eventId == null || validate.typeName(eventId) === "Object") {
      throw new TypeError(`once: needs a consumer's name and an event's id; ${USAGE}`);
    }
    if (typeof consumer !== "string" || !/^[\w.-]{1,63}$/.test(consumer)) {
      throw new TypeError(`consumer: must have 1 to 63 of the characters A-Za-z0-9_.-; ${USAGE}`);
    }
    validate.options(options, ["store", "table", "schema"]);
    const [schema, name] = [options.schema ?? defaultSchema, validate.text("table", options.table ?? "processed_events", 50)];
    const table = qualified(schema, name);
    const store = options.store == null ? "" : `${validate.text("store", options.store, 63)}:`;
    const id = store + validate.id("eventId", eventId, { lines: true });
    const key = `${consumer}/${id}`;
    validate.limit("eventId", Buffer.byteLength(key), validate.MAX_ID_BYTES, "bytes with the names of the consumer and store");
    // A row without a consumer's name counts for every consumer.
    const insert = (row: string, idValue: string, condition: string) => `INSERT INTO ${table} (event_id, processed_at)
      SELECT ${row} WHERE ${condition} AND NOT EXISTS (SELECT 1 FROM ${table} WHERE event_id = ${idValue})
      ON CONFLICT (event_id) DO NOTHING`;
    return {
      postgres: [(condition) => insert("$1::text, now()", "$2::text", condition), [key, id]],
      sqlite: [insert(`?, ${SQLITE_NOW}`, "?", "true"), [key, id]],
      mysql: (session) => onceOnMysql(session, mysqlTable(schema, name), key, id),
      autocommitError: "so the event would count as processed even if applying it failed; begin a transaction first",
      result: ({ changedRows }) => changedRows === 1,
    };
  });
}) as DatabaseCall<OnceArguments, boolean>;

async function onceOnMysql(session: MysqlSession, table: string, key: string, id: string): Promise<boolean> {
  // This read takes no locks. As a part of the INSERT, it would lock the gap in which other consumers insert.
  const unnamed = await session.query(`SELECT 1 AS found FROM ${table} WHERE event_id = ${BYTES}`, [encodeBytes(id)]);
  if (unnamed.length > 0) {
    // This only tests for the transaction.
    await session.write(() => "DO 0", []);
    return false;
  }
  // INSERT IGNORE would also hide other errors. A rejected duplicate does not abort the transaction.
  const insert = (guard: string) =>
    `INSERT INTO ${table} (processed_at, event_id) VALUES (UTC_TIMESTAMP(6) + INTERVAL ${guard} SECOND, ${BYTES})`;
  return !(await failsWith("duplicateKey", session.write(insert, [encodeBytes(key)])));
}
