// The job that a handler receives.

import type { PgClient, SqliteDatabase } from "./drivers.js";

/** One run of a job. The worker does not check that the payload has the type `Payload`. */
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
  /** Starts at 1. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** How often the job's lease has expired. A `Snooze` resets it. */
  readonly lostCount: number;
  readonly createdAt: Date;
  /** Whether the handler must stop. It also changes while the handler blocks. The handler's result is then ignored. */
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
   */
  ack(conn: PgClient, options?: { schema?: string | undefined }): Promise<void>;
  /** Acks the job synchronously, so that you can call it inside `database.transaction`. */
  ack(conn: SqliteDatabase, options?: { schema?: string | undefined }): void;
}
