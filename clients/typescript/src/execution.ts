// Runs the handler of one job, and turns its result into an outcome.

import { type Driver, runStatement, withDriver } from "./drivers.js";
import { Permanent, Snooze } from "./errors.js";
import type { Connection } from "./executor.js";
import { failure } from "./failure.js";
import type { Flags } from "./flags.js";
import type { Handlers } from "./handlers.js";
import { type AckOptions, type Job, tenantOf } from "./job.js";
import type { Log } from "./log.js";
import { attempt } from "./maybe-promise.js";
import { ACK, type ClaimedJob, nack, type Outcome, REQUEUE, snooze } from "./messages.js";
import { encodeResult } from "./result.js";
import { onStore, requireStoreSql } from "./source.js";
import { qualified, type Statement } from "./statement.js";
import * as validate from "./validate.js";

/** Until a job is this old, a worker without its definition leaves it to the newer workers of a rolling deployment. */
const MAX_UNKNOWN_TYPE_AGE_MS = 60 * 60 * 1000;

const UNKNOWN_TYPE_SNOOZE_SECONDS = 10;

const ACK_NOT_COMMITTED = "the handler returned, but its ack was not committed; commit after acking the job";

const EXECUTION = Symbol("execution");

/**
 * All jobs share these getters. With its own getters, each job would be a slow dictionary in V8, and would outlive the
 * cheap garbage collections.
 */
const CANCELLED = getter((execution) => execution.readCancelled());
const SIGNAL = getter((execution) => execution.readSignal());

export class Execution {
  /** It is created on first use, because it costs more than the rest of a job, and its use matters in a shutdown. */
  #controller: AbortController | undefined;
  #abortReason: Error | undefined;
  #hasReadCancelled = false;
  #ackAttempted = false;

  constructor(
    readonly claimed: ClaimedJob,
    readonly flags: Flags,
    private readonly schema: string | undefined,
  ) {}

  abort(cause: string): void {
    this.#abortReason ??= new Error(cause);
    this.#controller?.abort(this.#abortReason);
  }

  async run(handlers: Handlers, log: Log, logUnknownType: Log): Promise<Outcome> {
    const toReceipt = (result: unknown) =>
      encodeResult(result, (cause) => log("warn", "cannot store a job's result", { id, type, cause }));
    const job: Job = this.#createJob(toReceipt);
    const startedAt = performance.now();
    const { id, queue, eventType: type, attempt } = job;
    const fields = () => ({ id, queue, type, attempt, seconds: Math.round(performance.now() - startedAt) / 1000 });
    const isNew = Date.now() - job.createdAt.getTime() < MAX_UNKNOWN_TYPE_AGE_MS;
    if (isNew && !handlers.has(queue, type) && handlers.hasDefinitions(queue)) {
      logUnknownType("warn", "snoozing a job of an unknown type", fields());
      // `outbox why` recognizes the start of this reason.
      return snooze(UNKNOWN_TYPE_SNOOZE_SECONDS, `no handler for job type "${type}"`);
    }
    try {
      const result = await handlers.call(job, () => this.#mayHaveStoppedEarly);
      if (this.#mayHaveStoppedEarly) return REQUEUE;
      log("info", "job done", fields());
      // Only the database knows whether the ack was committed. If it was, the nack has no effect.
      if (this.#ackAttempted) return { ...nack(ACK_NOT_COMMITTED), warning: ACK_NOT_COMMITTED };
      return result == null ? ACK : { action: "ack", fields: { result: toReceipt(result) } };
    } catch (error) {
      // Any other error during a shutdown may come from the application closing what the handler uses.
      const isDeliberate = error instanceof Snooze || error instanceof Permanent;
      if (isDeliberate ? this.#mayHaveStoppedEarly : this.flags.cancellation) return REQUEUE;
      if (error instanceof Snooze) {
        log("info", "job snoozed", fields());
        // The handler has shown that the job does not crash this process.
        return snooze(error.seconds, error.reason, { resetsLostCount: true });
      }
      const isFinal = error instanceof Permanent || attempt >= job.maxAttempts;
      const note = this.flags.isAcked && { note: "the job is completed anyway if its ack was committed" };
      log(isFinal ? "error" : "warn", "job failed", { ...fields(), ...note, cause: error });
      return failure(error);
    }
  }

  readCancelled(): boolean {
    return (this.#hasReadCancelled = this.flags.cancellation !== undefined);
  }

  readSignal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#abortReason) this.#controller.abort(this.#abortReason);
    return this.#controller.signal;
  }

  /** Code that has the signal can react to it in ways that cannot be detected. */
  get #mayHaveStoppedEarly(): boolean {
    const { cancellation } = this.flags;
    return cancellation === "advisory" ? this.#hasReadCancelled || !!this.#controller : cancellation === "final";
  }

  #createJob(toReceipt: (result: unknown) => string | null): Job {
    const { claimed, flags } = this;
    const { token, payload, payload_base64: binary } = claimed;
    const ack = (conn: Connection, options: AckOptions = {}) => {
      this.#ackAttempted = flags.isAcked = true;
      const write = (driver: Driver) => {
        validate.options(options, ["result", "schema"]);
        const schema = options.schema ?? driver.schema ?? this.schema;
        const statement = ackStatement(token, toReceipt(options.result), schema);
        return onStore(driver, "ack", options.schema, () => runStatement(driver, statement));
      };
      const onError = (error: unknown) => {
        flags.isAcked = false;
        throw error;
      };
      return attempt(() => withDriver(conn, write), onError);
    };
    const job: Omit<Job, "cancelled" | "signal"> = {
      id: claimed.id,
      token,
      queue: claimed.queue,
      eventType: claimed.event_type ?? "",
      aggregateType: claimed.aggregate_type,
      aggregateId: claimed.aggregate_id,
      payload: binary === undefined ? payload : Buffer.from(binary, "base64"),
      headers: claimed.headers,
      tenant: tenantOf(claimed.headers),
      attempt: claimed.attempt,
      maxAttempts: claimed.max_attempts,
      lostCount: claimed.lost_count,
      createdAt: new Date(claimed.created_at),
      ack: ack as Job["ack"],
    };
    Object.defineProperty(job, EXECUTION, { value: this });
    Object.defineProperty(job, "cancelled", CANCELLED);
    return Object.defineProperty(job, "signal", SIGNAL) as Job;
  }
}

function getter(read: (execution: Execution) => unknown): PropertyDescriptor {
  return {
    enumerable: true,
    configurable: true,
    get(this: { [EXECUTION]: Execution }) {
      return read(this[EXECUTION]);
    },
  };
}

function ackStatement(token: string, receipt: string | null, schema: string | undefined): Statement<void> {
  const target = qualified(schema, "outbox_ack");
  return {
    postgres: [
      (condition) => `${requireStoreSql(schema)} SELECT 1 FROM ${target}($1::text, $2::text) WHERE ${condition}`,
      [token, receipt],
    ],
    sqlite: [`INSERT INTO ${target} (token, result) VALUES (?, ?)`, [token, receipt]],
    autocommitError:
      "so the ack would not commit together with your writes; " +
      "begin a transaction first, or return from the handler without calling ack",
    result: () => undefined,
  };
}
