// Reads the state of jobs on the caller's connection.

import { type Driver, withDriver } from "./drivers.js";
import type { AsyncConnection, Connection, SqliteDatabase } from "./executor.js";
import { parse } from "./json.js";
import { andThen, type MaybePromise } from "./maybe-promise.js";
import { decodePayload } from "./payload.js";
import { type Parameter, qualified, type SchemaOption } from "./statement.js";
import * as validate from "./validate.js";

/** The stored state of a job. Later releases may add properties. */
export interface JobInfo {
  readonly id: string;
  readonly queue: string;
  readonly eventType: string | null;
  readonly aggregateType: string;
  readonly aggregateId: string;
  readonly state: "waiting" | "running" | "retrying" | "completed" | "failed" | "cancelled";
  /** The decoded JSON, a `Buffer` if the payload is not JSON, or `null` if there is none. */
  readonly payload: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly priority: number;
  /** The job's own retry limit, or `null` if the queue's limit applies. */
  readonly maxRetries: number | null;
  /** The attempts that have begun. Snoozed and interrupted runs do not count. */
  readonly attempts: number;
  /** The error of the latest failed attempt. */
  readonly error: string | null;
  /** What the handler returned, or `null` if nothing is stored. */
  readonly result: unknown;
  /** When a delayed, snoozed or retrying job becomes ready. */
  readonly runAt: Date | null;
  readonly createdAt: Date;
  readonly finishedAt: Date | null;
}

/** A WHERE clause for each database, and its parameters. */
export interface Condition {
  postgres: string;
  sqlite: string;
  values: Parameter[];
}

type Texts<Name extends string, Nullable extends string> = Record<Name, string> & Record<Nullable, string | null>;

type JobRow = Texts<
  "id" | "queue" | "keytype" | "keyid" | "status" | "failures" | "priority" | "created",
  "type" | "headers" | "retries" | "error" | "receipt" | "json" | "hex" | "due" | "settled" | "failed"
>;

/** The relay stores these texts as the `last_error` of a job that has not failed. */
export const SNOOZED = "snoozed by the worker";
const CLAIMED = "no answer yet";

// Libraries can be set up to convert values and to rename columns, so every column is text and has a one-word name.
const COLUMNS = `CAST(id AS text) AS id, queue, event_type AS type, aggregate_type AS keytype, aggregate_id AS keyid,
  CAST(status AS text) AS status, CAST(headers AS text) AS headers, CAST(priority AS text) AS priority,
  CAST(max_retries AS text) AS retries, CAST(retry_count AS text) AS failures, last_error AS error, receipt`;

const TIMES = Object.entries({ due: "available_at", created: "created_at", settled: "settled_at", failed: "failed_at" });

const DIALECT_COLUMNS = {
  postgres: [
    "CAST(payload AS text) AS json, encode(payload_bytes, 'hex') AS hex",
    ...TIMES.map(([alias, time]) => `CAST(floor(extract(epoch FROM nullif(${time}, 'infinity')) * 1000) AS text) AS ${alias}`),
  ].join(", "),
  sqlite: [
    "CASE typeof(payload) WHEN 'text' THEN payload END AS json",
    "CASE typeof(payload) WHEN 'blob' THEN hex(payload) END AS hex",
    ...TIMES.map(([alias, time]) => `CAST(nullif(${time}, 9223372036854775807) AS text) AS ${alias}`),
  ].join(", "),
};

/** Returns the job's state and result, or `null` if the job does not exist or is no longer retained. */
export function getJob(conn: AsyncConnection, id: string, options?: SchemaOption): Promise<JobInfo | null>;
/** Reads the job synchronously. */
export function getJob(conn: SqliteDatabase, id: string, options?: SchemaOption): JobInfo | null;
export function getJob(conn: Connection, id: string, options: SchemaOption = {}) {
  return withDriver(conn, (driver) => {
    validate.options(options, ["schema"]);
    if (!/^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i.test(validate.text("id", id, 1024))) {
      throw new RangeError("id: is not a UUID; pass the id that enqueue returned");
    }
    return andThen(selectJobs(driver, options.schema ?? driver.schema, hasId(id)), ([job]) => job ?? null);
  });
}

export function hasId(id: string): Condition {
  return { postgres: "id = $1::text::uuid", sqlite: "id = ?", values: [id] };
}

/** Returns the matching jobs, oldest first. */
export function selectJobs(driver: Driver, schema: string | undefined, where: Condition): MaybePromise<JobInfo[]> {
  const { dialect } = driver;
  const sql = `SELECT ${COLUMNS}, ${DIALECT_COLUMNS[dialect]}
    FROM ${qualified(schema, "outbox_tasks")} WHERE ${where[dialect]} ORDER BY seq`;
  return andThen(driver.query(sql, where.values), (rows) => (rows as JobRow[]).map(toJobInfo));
}

function toJobInfo(row: JobRow): JobInfo {
  const error = row.error === SNOOZED || row.error === CLAIMED ? null : row.error;
  const state = stateOf(row, error);
  const time = (milliseconds: string | null) => (milliseconds === null ? null : new Date(Number(milliseconds)));
  return {
    id: row.id,
    queue: row.queue,
    eventType: row.type,
    aggregateType: row.keytype,
    aggregateId: row.keyid,
    state,
    payload: decodePayload(row.hex === null ? row.json : Buffer.from(row.hex, "hex")),
    headers: (JSON.parse(row.headers ?? "null") as JobInfo["headers"] | null) ?? {},
    priority: Number(row.priority),
    maxRetries: row.retries === null ? null : Number(row.retries),
    attempts: Number(row.failures) + (state === "running" || state === "completed" ? 1 : 0),
    error,
    result: state === "completed" && row.receipt !== null ? decodeResult(row.receipt) : null,
    runAt: row.status === "PENDING" ? time(row.due) : null,
    createdAt: new Date(Number(row.created)),
    finishedAt: time(row.settled),
  };
}

function stateOf({ status, failed }: JobRow, error: string | null): JobInfo["state"] {
  if (status === "PENDING") return error === null ? "waiting" : "retrying";
  if (status === "FAILED") return failed === null ? "cancelled" : "failed";
  return status === "PROCESSING" ? "running" : "completed";
}

function decodeResult(receipt: string): unknown {
  try {
    return parse(receipt);
  } catch {
    // Other workers can store plain text.
    return receipt;
  }
}
