// Enqueues events and jobs on the caller's connection.

import { randomUUID } from "node:crypto";

import { type Connection, execute, type PgClient, type SqliteDatabase } from "./drivers.js";
import { type EventOptions, insertEvent, JOB_OPTIONS, type JobOptions } from "./event.js";
import * as validate from "./validate.js";

type EventArguments = [aggregateType: string, aggregateId: string, payload?: unknown, options?: EventOptions];
type JobArguments = [queue: string, jobType: string, payload?: unknown, options?: JobOptions];

/**
 * Inserts an event in the transaction of `conn`, without committing. The payload is a JSON value or a `Uint8Array`.
 *
 * @returns The event's id, or `null` if an event with the same queue and `idempotencyKey` exists.
 */
export function enqueue(conn: PgClient, ...event: EventArguments): Promise<string | null>;
/** Inserts an event synchronously, so that you can call it inside `database.transaction`. */
export function enqueue(conn: SqliteDatabase, ...event: EventArguments): string | null;
export function enqueue(conn: Connection, ...[aggregateType, aggregateId, payload, options = {}]: EventArguments) {
  return execute(conn, () => insertEvent(aggregateType, aggregateId, payload, options));
}

/** Like {@link enqueue}, for a job without an ordering key. */
export function enqueueJob(conn: PgClient, ...job: JobArguments): Promise<string | null>;
/** Inserts a job synchronously, so that you can call it inside `database.transaction`. */
export function enqueueJob(conn: SqliteDatabase, ...job: JobArguments): string | null;
export function enqueueJob(conn: Connection, ...[queue, jobType, payload, options = {}]: JobArguments) {
  return execute(conn, () => {
    validate.options(options, JOB_OPTIONS);
    return insertEvent("outbox-job", randomUUID(), payload, {
      ...options,
      queue: validate.text("queue", queue, 128),
      eventType: validate.text("jobType", jobType, 255),
    });
  });
}
