// Runs the handler of one job, and turns its result into an outcome.

import { inspect, types } from "node:util";

import { type Connection, execute } from "./drivers.js";
import { Permanent, Snooze } from "./errors.js";
import type { Job } from "./job.js";
import { ACKED, CANCELLED, type ClaimedJob, nack, type Outcome, REQUEUE, snooze, type Warn } from "./messages.js";
import { qualified, type Statement } from "./statement.js";
import * as validate from "./validate.js";

export type Handler = (job: Job<never>) => unknown;

/** An error can be its own cause. */
const MAX_CAUSES = 10;

const ACK_NOT_COMMITTED = "the handler returned, but its ack was not committed; commit after acking the job";

export async function runHandler(
  handlers: ReadonlyMap<string, Handler>,
  claimed: ClaimedJob,
  flags: Int32Array,
  signal: AbortSignal,
  warn: Warn,
): Promise<Outcome> {
  let ackAttempted = false;
  const job = createJob(claimed, flags, signal, () => (ackAttempted = true));
  // Another handler may have blocked the event loop since this job was claimed.
  if (job.cancelled) return REQUEUE;
  try {
    const handler = handlers.get(job.eventType);
    // Another version of the worker may be able to run the job, so the failure is not permanent.
    if (!handler) throw new Error(`no handler for job type "${job.eventType}"; register one with Worker.handler`);
    if (types.isGeneratorObject(await handler(job))) {
      throw new TypeError("the handler is a generator, so its code did not run; use a plain or async function");
    }
    // Only the database knows whether the ack was committed. If it was, the nack has no effect.
    return ackAttempted ? nack(ACK_NOT_COMMITTED) : { action: "ack" };
  } catch (error) {
    if (error instanceof Snooze) return { ...snooze(error.seconds, error.reason), resetsLostCount: true };
    if (!job.cancelled) warn("job failed", { id: job.id, type: job.eventType, cause: error });
    if (error instanceof Permanent) return nack((error.message || error.name) + stacks(error.cause), true);
    if (!(error instanceof Error)) return nack(inspect(error, { breakLength: Infinity }));
    return nack(`${error.name}: ${error.message}`.slice(0, 1000) + stacks(error));
  }
}

/**
 * Returns the stack traces of an error and its causes, after a form feed that keeps them out of the job's `last_error`.
 * Other properties are left out, because they may hold secrets.
 */
function stacks(error: unknown): string {
  let text = "";
  for (let depth = 0; error instanceof Error && depth < MAX_CAUSES; depth++, error = error.cause) {
    text += `${depth ? "\nCaused by: " : "\f"}${error.stack ?? error.message}`;
  }
  return text;
}

function createJob(claimed: ClaimedJob, flags: Int32Array, signal: AbortSignal, onAck: () => void): Job<never> {
  const { token, payload, payload_base64: binary } = claimed;
  const ack = (conn: Connection, options = {}) => {
    onAck();
    Atomics.store(flags, ACKED, 1);
    return execute(
      conn,
      () => ackStatement(token, options),
      () => Atomics.store(flags, ACKED, 0),
    );
  };
  return {
    id: claimed.id,
    token,
    queue: claimed.queue,
    eventType: claimed.event_type ?? "",
    aggregateType: claimed.aggregate_type,
    aggregateId: claimed.aggregate_id,
    payload: (binary === undefined ? payload : Buffer.from(binary, "base64")) as never,
    headers: claimed.headers,
    attempt: claimed.attempt,
    maxAttempts: claimed.max_attempts,
    lostCount: claimed.lost_count,
    createdAt: new Date(claimed.created_at),
    get cancelled() {
      return Atomics.load(flags, CANCELLED) === 1;
    },
    signal,
    ack: ack as Job["ack"],
  };
}

function ackStatement(token: string, options: { schema?: string }): Statement<void> {
  validate.options(options, ["schema"]);
  const target = qualified(options.schema, "outbox_ack");
  return {
    postgres: [`SELECT ${target}($1)`, [token]],
    sqlite: [`INSERT INTO ${target} (token) VALUES (?)`, [token]],
    autocommitError:
      "so the ack would not commit together with your writes; " +
      "begin a transaction first, or return from the handler without calling ack",
    result: () => undefined,
  };
}
