// Builds the statement that inserts an event. The row and its limits match the outbox-schema crate.

import { createHash, randomUUID, randomUUIDv7 } from "node:crypto";

import { availableAtSql, checkDue, type DueOptions } from "./due.js";
import { isPostgresError } from "./error-codes.js";
import { insertRows, type NewRow, readOffset } from "./mysql/insert.js";
import type { MysqlSession } from "./mysql/session.js";
import type { StoredPayload } from "./payload.js";
import { offsetGrantError } from "./source.js";
import { qualified, type SchemaOption, type Statement } from "./statement.js";
import { encodeWithContext } from "./tracing.js";
import * as validate from "./validate.js";

interface CommonOptions extends SchemaOption, DueOptions {
  headers?: Readonly<Record<string, string>> | undefined;
  /** A priority above 0 goes first, for jobs without a key and in queues with `ordering = "none"`. */
  priority?: number | undefined;
  /** Overrides the queue's retry limit. */
  maxRetries?: number | undefined;
  /** Prevents a second event with this key in the same queue, for as long as the first one is retained. */
  idempotencyKey?: string | undefined;
}

export interface JobOptions extends CommonOptions {
  /** When the job starts, it absorbs the waiting jobs with its queue, type and unique key, and takes the newest payload. */
  uniqueKey?: validate.Id | undefined;
}

export interface EventOptions extends CommonOptions {
  eventType?: string | undefined;
  /** The default is `default`. */
  queue?: string | undefined;
  /** Overrides the queue's destination template. */
  destination?: string | undefined;
  /** Overrides the payload's media type. */
  contentType?: string | undefined;
}

const COMMON_OPTIONS = ["headers", "delay", "runAt", "priority", "maxRetries", "idempotencyKey", "schema"];

export const JOB_OPTIONS = [...COMMON_OPTIONS, "uniqueKey"];

const EVENT_OPTIONS = [...COMMON_OPTIONS, "eventType", "queue", "destination", "contentType"];

/** The aggregate type of unique jobs. Their aggregate id is the job's type, a slash and the unique key. */
export const UNIQUE_JOB_TYPE = "outbox-unique";

/** The aggregate type of jobs without an ordering key. Each has a random aggregate id. */
export const UNKEYED_JOB_TYPE = "outbox-job";

/** The columns that the rows of one statement share come first. */
const COLUMNS = `queue, aggregate_type, event_type, content_type, headers, destination, max_retries, priority,
  available_at, aggregate_id, payload`;

/** Builds the statement for a job without an ordering key. */
export function insertJob(queue: string, jobType: string, payload: StoredPayload, options: JobOptions, defaultSchema?: string) {
  validate.options(options, JOB_OPTIONS);
  const { uniqueKey, ...rest } = options;
  const event = { ...rest, queue: validate.text("queue", queue, 128), eventType: validate.text("jobType", jobType, 255) };
  if (uniqueKey == null) return insertEvent(UNKEYED_JOB_TYPE, randomUUID(), payload, event, defaultSchema);
  if (rest.idempotencyKey != null) {
    throw new TypeError("uniqueKey: cannot be combined with idempotencyKey; pass only one of them");
  }
  if (rest.priority) throw new TypeError("uniqueKey: cannot be combined with a priority; pass priority: 0");
  return insertEvent(UNIQUE_JOB_TYPE, uniqueId(jobType, uniqueKey), payload, event, defaultSchema);
}

function uniqueId(jobType: string, uniqueKey: unknown): string {
  const key = validate.id("uniqueKey", uniqueKey, { maxBytes: Infinity });
  const [size, maximum] = [Buffer.byteLength(jobType + key), validate.MAX_ID_BYTES - 1];
  if (size <= maximum) return `${jobType}/${key}`;
  throw new RangeError(
    `uniqueKey: ${size} bytes together with the job's type, at most ${maximum} are allowed; use a shorter key or a hash of it`,
  );
}

export function insertEvent(
  aggregateType: string,
  aggregateId: validate.Id,
  payload: StoredPayload,
  options: EventOptions,
  defaultSchema?: string,
): Statement<string | null> {
  const { queue, postgres, sqlite, mysql, values } = sharedColumns(aggregateType, options, defaultSchema);
  const key = validate.optionalText("idempotencyKey", options.idempotencyKey, 1024);
  const row = { aggregateId: validate.id("aggregateId", aggregateId), payload };
  values.push(row.aggregateId);
  const mysqlInsert = (session: MysqlSession, id: string) => mysql(session, [{ ...row, id }]).then(() => id);
  const postgresValues = [...values, ...(Buffer.isBuffer(payload) ? [null, payload] : [payload, null])];
  // A conflict target would need the SELECT privilege.
  const postgresInsert = (id: string, condition: string) =>
    `${postgres}, $10::text, $11::text::json, $12::bytea, ${id} WHERE ${condition} ON CONFLICT DO NOTHING`;
  const sqliteInsert = (id: string) => `${sqlite}, ?, ?, ${id} WHERE true ON CONFLICT (id) DO NOTHING`;
  if (key === null) {
    const id = randomUUIDv7();
    return {
      postgres: [(condition) => postgresInsert("$13::text::uuid", condition), [...postgresValues, id]],
      sqlite: [sqliteInsert("?"), [...values, payload, id]],
      mysql: (session) => mysqlInsert(session, id),
      result: ({ changedRows }) => (changedRows > 0 ? id : null),
    };
  }
  const schema = options.schema ?? defaultSchema;
  const idForKey = qualified(schema, "outbox_id_for_key");
  // SQLite has no such function, so this adds the database's offset to the last 48 bits of the key's hash.
  // Without `main`, the counters of temporary tables would hide the database's.
  const counters = qualified(schema ?? "main", "sqlite_sequence");
  const offset = `coalesce((SELECT seq FROM ${counters} WHERE name = 'outbox_identity'), 0)`;
  const sqliteId = `? || printf('%012x', (CAST(? AS INTEGER) + ${offset}) & 281474976710655)`;
  const hash = uuidV8(createHash("sha256").update(`${queue}\0${key}`).digest());
  const [prefix, lastBits] = [hash.slice(0, 24), parseInt(hash.slice(24), 16)];
  const hashParts = [prefix, String(lastBits)];
  return {
    // Returning the column `id` would need the SELECT privilege.
    postgres: [
      (condition) => `${postgresInsert(`${idForKey}($13::text, $14::text)`, condition)}
        RETURNING ${idForKey}($15::text, $16::text)::text AS id`,
      [...postgresValues, queue, key, queue, key],
    ],
    sqlite: [sqliteInsert(sqliteId), [...values, payload, ...hashParts]],
    selectSqliteId: [`SELECT ${sqliteId} AS id`, hashParts],
    // The source accepts a repeated id, and the relay drops that row.
    async mysql(session) {
      const sum = (lastBits + (await readOffset(session, schema))) % 2 ** 48;
      return mysqlInsert(session, prefix + sum.toString(16).padStart(12, "0"));
    },
    explain(error) {
      const isDenied = isPostgresError(error, "insufficientPrivilege", "outbox_reader");
      return isDenied ? offsetGrantError(qualified(schema, "outbox_reader"), error) : undefined;
    },
    result({ changedRows, id }) {
      if (changedRows === 0) return null;
      if (typeof id === "string") return id;
      throw new TypeError("conn: query did not return the id; make it resolve to the rows, as objects");
    },
  };
}

/** Builds the statement that inserts a job for each payload, in order. */
export function insertJobs(
  key: [aggregateType: string, aggregateId: string] | undefined,
  payloads: StoredPayload[],
  options: EventOptions,
  defaultSchema?: string,
): Statement<string[]> {
  const { postgres, sqlite, mysql, values } = sharedColumns(key?.[0] ?? UNKEYED_JOB_TYPE, options, defaultSchema);
  const rows = payloads.map((payload) => ({ id: randomUUIDv7(), aggregateId: key?.[1] ?? randomUUID(), payload }));
  const ids = rows.map(({ id }) => id);
  // Binary payloads are slices of one parameter, because SQLite before 3.41 cannot decode them from text. Its first
  // byte is unused, because the slice of an empty blob is NULL.
  const chunks: Buffer[] = [Buffer.alloc(1)];
  let position = 2;
  const items = rows.map(({ id, aggregateId, payload }) => {
    if (!Buffer.isBuffer(payload)) return [id, aggregateId, payload];
    chunks.push(payload);
    position += payload.length;
    return [id, aggregateId, null, position - payload.length, payload.length];
  });
  const parameters = [...values, Buffer.concat(chunks), JSON.stringify(items)];
  const field = (index: number) => `json_extract(value, '$[${index}]')`;
  return {
    postgres: [
      (condition) => `${postgres}, item->>1, (item->>2)::json,
        substr($10::bytea, (item->>3)::int, (item->>4)::int), (item->>0)::uuid
        FROM json_array_elements($11::text::json) WITH ORDINALITY AS items (item, place) WHERE ${condition} ORDER BY place`,
      parameters,
    ],
    sqlite: [
      `${sqlite}, ${field(1)}, coalesce(${field(2)}, substr(?, ${field(3)}, ${field(4)})), ${field(0)}
        FROM json_each(?) ORDER BY key`,
      parameters,
    ],
    mysql: (session) => mysql(session, rows).then(() => ids),
    result: () => ids,
  };
}

/** Returns each store's statement up to the column `aggregate_id`, the parameters of that part, and MySQL's insert. */
function sharedColumns(aggregateType: string, options: EventOptions, defaultSchema: string | undefined) {
  validate.options(options, EVENT_OPTIONS);
  const queue = validate.text("queue", options.queue ?? "default", 128);
  const due = checkDue(options);
  const availableAt = availableAtSql(due, aggregateType === UNIQUE_JOB_TYPE, "$9");
  // The order is that of COLUMNS.
  const shared = {
    queue,
    aggregateType: validate.text("aggregateType", aggregateType, 255),
    eventType: validate.optionalText("eventType", options.eventType, 255),
    contentType: validate.optionalText("contentType", options.contentType, 255),
    headers: encodeWithContext(options.headers ?? {}),
    destination: validate.optionalText("destination", options.destination, 1024),
    maxRetries: options.maxRetries == null ? null : String(validate.maxRetries(options.maxRetries)),
    priority: String(validate.priority(options.priority ?? 0)),
  };
  const schema = options.schema ?? defaultSchema;
  const insert = `INSERT INTO ${qualified(schema, "outbox_tasks")}`;
  return {
    queue,
    values: [...Object.values(shared), availableAt.value],
    mysql: (session: MysqlSession, rows: NewRow[]) => insertRows(session, schema, shared, due, rows),
    // Every parameter is cast from text. Otherwise, drivers such as postgres.js would encode the JSON a second time.
    postgres: `${insert} (${COLUMNS}, payload_bytes, id) SELECT $1::text, $2::text, $3::text, $4::text, $5::text::json,
      $6::text, $7::text::int, $8::text::smallint, ${availableAt.postgres}`,
    sqlite: `${insert} (${COLUMNS}, id) SELECT ?, ?, ?, ?, ?, ?, CAST(? AS INTEGER), CAST(? AS INTEGER), ${availableAt.sqlite}`,
  };
}

function uuidV8(bytes: Buffer): string {
  bytes[6] = (bytes.readUInt8(6) & 0x0f) | 0x80;
  bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80;
  return bytes.toString("hex", 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
