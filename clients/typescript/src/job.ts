// The job that a handler receives.

import { randomUUID } from "node:crypto";

import type { DatabaseCall } from "./executor.js";
import type { SchemaOption } from "./statement.js";
import * as validate from "./validate.js";

export interface AckOptions extends SchemaOption {
  /** The job's result. What the handler returns after an ack is not stored. */
  result?: unknown;
}

/** One run of a job. Only the schema of a job definition checks that the payload has the type `Payload`. */
export interface Job<Payload = unknown> {
  /** The same in every attempt, so you can pass it to other services as an idempotency key. */
  readonly id: string;
  /** Identifies this run, for `outbox_ack` in your own SQL. */
  readonly token: string;
  readonly queue: string;
  readonly eventType: string;
  readonly aggregateType: string;
  readonly aggregateId: string;
  /** The decoded JSON, a `Buffer` if the payload is not JSON, or `null` if there is none. */
  readonly payload: Payload;
  readonly headers: Readonly<Record<string, string>>;
  /** The name of the tenant whose database the job came from, or `null` without the header `x-outbox-source`. */
  readonly tenant: string | null;
  /** Starts at 1. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** How often the job's lease has expired. A `Snooze` resets it. */
  readonly lostCount: number;
  readonly createdAt: Date;
  /** Whether the handler must stop. It also changes while the handler blocks. Its result is then ignored. */
  readonly cancelled: boolean;
  /** Aborted when the job is cancelled. */
  readonly signal: AbortSignal;
  /**
   * Acks the job in the transaction of `conn`, so that its writes take effect exactly once.
   *
   * Commit before the handler returns, or the attempt fails. If the lease is lost, the driver's error contains
   * `outbox_lease_lost`, and the database discards the transaction's writes.
   *
   * Ack last. On PostgreSQL, an earlier ack can deadlock with a transaction that enqueues the job's
   * idempotency key again. Under REPEATABLE READ or SERIALIZABLE, retry the transaction after SQLSTATE 40001.
   *
   * On a source, such as a MySQL database, it fails with a `SourceError`. Use `once` with the job's id there.
   */
  ack: DatabaseCall<[options?: AckOptions], void>;
}

/** Wraps every handler. It must call `next`. It can replace the handler's result or error, but cannot remove the error. */
export type Middleware = (job: Job, next: () => Promise<unknown>) => unknown;

export const TENANT_HEADER = "x-outbox-source";

export function tenantOf(headers: Job["headers"]): string | null {
  return headers[TENANT_HEADER] ?? null;
}

/** Returns a job to pass to a handler in a unit test. Unless you replace `ack`, it does nothing. */
export function jobForTest<Payload = null>(fields: Partial<Job<Payload>> = {}): Job<Payload> {
  const id = fields?.id ?? randomUUID();
  const job: Job<Payload> = {
    id,
    token: `${id}.0`,
    queue: "default",
    eventType: "test",
    aggregateType: "outbox-job",
    aggregateId: id,
    payload: null as Payload,
    headers: {},
    tenant: tenantOf(fields?.headers ?? {}),
    attempt: 1,
    maxAttempts: 6,
    lostCount: 0,
    createdAt: new Date(),
    get cancelled() {
      return job.signal.aborted;
    },
    signal: fields?.cancelled ? AbortSignal.abort() : new AbortController().signal,
    ack: () => Promise.resolve(),
  };
  validate.options(fields, Object.keys(job));
  const given = Object.entries(fields).filter(([name, value]) => value !== undefined && name !== "cancelled");
  return Object.assign(job, Object.fromEntries(given));
}
