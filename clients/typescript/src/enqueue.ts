// Enqueues events and jobs on the caller's connection.

import { execute } from "./drivers.js";
import { type EventOptions, insertEvent, insertJob, type JobOptions } from "./event.js";
import type { AsyncConnection, Connection, SqliteDatabase } from "./executor.js";
import { encodePayload } from "./payload.js";
import type { Id } from "./validate.js";

type EventArguments = [aggregateType: string, aggregateId: Id, payload?: unknown, options?: EventOptions];
type JobArguments = [queue: string, jobType: string, payload?: unknown, options?: JobOptions];

/**
 * Inserts an event in the transaction of `conn`, without committing. The payload is a JSON value or a `Uint8Array`.
 *
 * @returns The event's id, or `null` if an event with the same queue and `idempotencyKey` exists.
 */
export function enqueue(conn: AsyncConnection, ...event: EventArguments): Promise<string | null>;
/** Inserts an event synchronously, so that you can call it inside `database.transaction`. */
export function enqueue(conn: SqliteDatabase, ...event: EventArguments): string | null;
export function enqueue(conn: Connection, ...[aggregateType, aggregateId, payload, options = {}]: EventArguments) {
  return execute(conn, (schema) => insertEvent(aggregateType, aggregateId, encodePayload(payload), options, schema));
}

/** Like {@link enqueue}, for a job without an ordering key. */
export function enqueueJob(conn: AsyncConnection, ...job: JobArguments): Promise<string | null>;
/** Inserts a job synchronously, so that you can call it inside `database.transaction`. */
export function enqueueJob(conn: SqliteDatabase, ...job: JobArguments): string | null;
export function enqueueJob(conn: Connection, ...[queue, jobType, payload, options = {}]: JobArguments) {
  return execute(conn, (schema) => insertJob(queue, jobType, encodePayload(payload), options, schema));
}
