// Builds the statement that inserts an event. The row and its limits match the outbox-schema crate.

import { createHash, randomBytes } from "node:crypto";

import { stringify } from "./json.js";
import { qualified, SQLITE_NOW, type Statement } from "./statement.js";
import * as validate from "./validate.js";

export interface JobOptions {
  headers?: Readonly<Record<string, string>> | undefined;
  /** The delay in seconds, measured by the database's clock. */
  delay?: number | undefined;
  /** In queues with `ordering = "none"`, a priority above 0 goes first. */
  priority?: number | undefined;
  /** Overrides the queue's retry limit. */
  maxRetries?: number | undefined;
  /** Prevents a second event with this key in the same queue, for as long as the first one is retained. */
  idempotencyKey?: string | undefined;
  /** The PostgreSQL schema of the outbox. The default is to use the `search_path`. */
  schema?: string | undefined;
}

export interface EventOptions extends JobOptions {
  eventType?: string | undefined;
  /** The default is `default`. */
  queue?: string | undefined;
  /** Overrides the queue's destination template. */
  destination?: string | undefined;
  /** Overrides the payload's media type. */
  contentType?: string | undefined;
}

export const JOB_OPTIONS = ["headers", "delay", "priority", "maxRetries", "idempotencyKey", "schema"];

const EVENT_OPTIONS = [...JOB_OPTIONS, "eventType", "queue", "destination", "contentType"];

const MAX_PAYLOAD_BYTES = 16 << 20;

const COLUMNS = `id, queue, aggregate_type, aggregate_id, event_type, content_type, headers, destination, max_retries,
  priority, available_at, payload`;

// A conflict target would need the SELECT privilege.
const POSTGRES = `(${COLUMNS}, payload_bytes)
  VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, clock_timestamp() + $11::bigint * interval '1 millisecond', $12, $13)
  ON CONFLICT DO NOTHING`;

const SQLITE = `(${COLUMNS})
  VALUES (?, ?, ?, ?, ?, ?, ?, ?, CAST(? AS INTEGER), CAST(? AS INTEGER), ${SQLITE_NOW} + CAST(? AS INTEGER), ?)
  ON CONFLICT (id) DO NOTHING`;

export function insertEvent(
  aggregateType: string,
  aggregateId: string,
  payload: unknown,
  options: EventOptions,
): Statement<string | null> {
  validate.options(options, EVENT_OPTIONS);
  const queue = validate.text("queue", options.queue ?? "default", 128);
  const key = validate.optionalText("idempotencyKey", options.idempotencyKey, 1024);
  const id = key === null ? randomId() : uuid(createHash("sha256").update(`${queue}\0${key}`).digest(), 8);
  const delay = validate.seconds("delay", options.delay ?? 0, 0, 3650 * validate.DAY);
  const values = [
    id,
    queue,
    validate.text("aggregateType", aggregateType, 255),
    validate.text("aggregateId", aggregateId, 1024),
    validate.optionalText("eventType", options.eventType, 255),
    validate.optionalText("contentType", options.contentType, 255),
    validate.headers(options.headers ?? {}),
    validate.optionalText("destination", options.destination, 1024),
    options.maxRetries == null ? null : String(validate.integer("maxRetries", options.maxRetries, 0, 2 ** 31 - 1)),
    String(validate.integer("priority", options.priority ?? 0, -32768, 32767)),
    delay > 0 ? String(Math.ceil(delay * 1000)) : null,
  ];
  const stored = encodePayload(payload);
  validate.limit("payload", Buffer.byteLength(stored ?? ""), MAX_PAYLOAD_BYTES);
  const insert = `INSERT INTO ${qualified(options.schema, "outbox_tasks")}`;
  return {
    postgres: [`${insert} ${POSTGRES}`, [...values, ...(Buffer.isBuffer(stored) ? [null, stored] : [stored, null])]],
    sqlite: [`${insert} ${SQLITE}`, [...values, stored]],
    result: (changedRows) => (changedRows > 0 ? id : null),
  };
}

function encodePayload(payload: unknown): string | Buffer | null {
  if (payload == null) return null;
  if (payload instanceof Uint8Array) return Buffer.from(payload);
  try {
    return stringify(payload);
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new TypeError(`payload: cannot be serialised to JSON: ${reason}; convert the value first`, { cause });
  }
}

function randomId(): string {
  const bytes = randomBytes(16);
  bytes.writeUIntBE(Date.now(), 0, 6);
  return uuid(bytes, 7);
}

function uuid(bytes: Buffer, version: number): string {
  bytes[6] = (bytes.readUInt8(6) & 0x0f) | (version << 4);
  bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80;
  return bytes.toString("hex", 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
