// Enqueues events and jobs on the caller's connection.

import { execute } from "./drivers.js";
import { type EventOptions, insertEvent, insertJob, type JobOptions } from "./event.js";
import type { Connection, DatabaseCall } from "./executor.js";
import { encodePayload } from "./payload.js";
import type { Id } from "./validate.js";

type EventArguments = [aggregateType: string, aggregateId: Id, payload?: unknown, options?: EventOptions];
type JobArguments = [queue: string, jobType: string, payload?: unknown, options?: JobOptions];

/**
 * Inserts an event in the transaction of `conn`, without committing. The payload is a JSON value or a `Uint8Array`.
 *
 * @returns The event's id, or `null` if an event with the same queue and `idempotencyKey` exists. On a MySQL or
 * PostgreSQL source, the result is always the id, and the relay drops the duplicate.
 */
export const enqueue = ((conn: Connection, ...[aggregateType, aggregateId, payload, options = {}]: EventArguments) => {
  return execute(conn, (schema) => insertEvent(aggregateType, aggregateId, encodePayload(payload), options, schema));
}) as DatabaseCall<EventArguments, string | null>;

/** Like {@link enqueue}, for a job without an ordering key. */
export const enqueueJob = ((conn: Connection, ...[queue, jobType, payload, options = {}]: JobArguments) => {
  return execute(conn, (schema) => insertJob(queue, jobType, encodePayload(payload), options, schema));
}) as DatabaseCall<JobArguments, string | null>;
