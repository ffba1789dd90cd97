// Renews the lease of one job and records its outcome.

import { setTimeout as sleep } from "node:timers/promises";

import { ACKED, CANCELLED, type ClaimedJob, type FromThread, nack, type Outcome, REQUEUE } from "../messages.js";
import { type Api, REQUEST_TIMEOUT_MS, Unavailable } from "./api.js";
import { Latch } from "./latch.js";

/** How long a cancelled handler may take to stop before its job is reported anyway. */
export const STOP_TIMEOUT_MS = 10_000;

const RETRY_INTERVAL_MS = 1000;

export interface Context {
  api: Api;
  send: (message: FromThread) => void;
  /** Shuts the worker down with this error. */
  fail: (error: unknown) => void;
}

export class Lease {
  readonly flags = new Int32Array(new SharedArrayBuffer(3 * Int32Array.BYTES_PER_ELEMENT));
  readonly ended = new Latch();
  readonly reported = new Latch();
  /** Set when the job is cancelled or the handler ends. Whichever happens first decides the outcome. */
  readonly #decided = new Latch();
  #outcome = REQUEUE;
  readonly #lengthMs: number;
  #renewedAt: number;
  #heartbeatAt: number;

  constructor(
    private readonly context: Context,
    readonly job: ClaimedJob,
    requestedAt: number,
  ) {
    // The response may be old if this process was suspended.
    this.#renewedAt = Math.min(requestedAt + (job.lease_offset_seconds ?? Infinity) * 1000, performance.now());
    this.#lengthMs = job.lease_seconds * 1000;
    this.#heartbeatAt = this.#renewedAt + this.#lengthMs / 3;
  }

  get hasExpired(): boolean {
    return performance.now() >= this.#renewedAt + this.#lengthMs;
  }

  /** Sends heartbeats until the handler ends or has ignored a cancellation for too long. Then reports the outcome. */
  async supervise(timeoutSeconds = Infinity): Promise<void> {
    if (!(await this.#renewUntil(this.#decided, timeoutSeconds * 1000))) {
      const cause = `timed out after ${timeoutSeconds}s`;
      this.cancel(cause, nack(cause));
    }
    // Heartbeats continue while the handler stops, so that its key's next job does not start early.
    if (!(await this.#renewUntil(this.ended, STOP_TIMEOUT_MS))) {
      this.#warn("cannot stop a job", "its handler is still running; make it use job.cancelled or job.signal");
    }
    await this.#record().catch(this.context.fail);
    this.reported.set();
  }

  end(outcome: Outcome): void {
    if (!this.#decided.isSet) this.#outcome = outcome;
    this.#decided.set();
    this.ended.set();
  }

  cancel(cause: string, outcome = REQUEUE): void {
    if (this.#decided.isSet) return;
    this.#outcome = outcome;
    this.#decided.set();
    Atomics.store(this.flags, CANCELLED, 1);
    this.context.send({ type: "cancel", token: this.job.token, cause });
    this.#warn("stopping a job", cause);
  }

  async #renewUntil(event: Latch, timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    while (!(await event.wait(Math.min(this.#heartbeatAt, deadline) - performance.now()))) {
      if (deadline <= Math.max(this.#heartbeatAt, performance.now())) return false;
      await this.#heartbeat();
    }
    return true;
  }

  async #heartbeat(): Promise<void> {
    const sentAt = performance.now();
    const expiresAt = this.#renewedAt + this.#lengthMs;
    // After this process was suspended, the lease may have expired without being swept. Try once more.
    const timeoutMs = Math.min(Math.max(expiresAt - sentAt, RETRY_INTERVAL_MS), REQUEST_TIMEOUT_MS);
    const status = await this.context.api.report("heartbeat", { token: this.job.token }, timeoutMs).catch((error) => {
      if (!(error instanceof Unavailable)) this.context.fail(error);
    });
    const interval = this.#lengthMs / 3;
    this.#heartbeatAt = sentAt + (status === "ok" ? interval : Math.min(interval, RETRY_INTERVAL_MS));
    if (status === "ok" || status === "busy") this.#renewedAt = sentAt;
    else if (Atomics.load(this.flags, ACKED)) return;
    else if (status === "cancelled") this.cancel("an operator cancelled, changed or deleted the job");
    else if (status) this.cancel("the lease expired, or the job was acked with SQL");
    else if (performance.now() >= expiresAt) this.cancel("no heartbeat was recorded for the length of the lease");
  }

  /** Reports the outcome, and retries while the relay is unavailable or the job is locked. */
  async #record(): Promise<void> {
    let status = "busy";
    for (let delayMs = 50, hasWarned = false; ; delayMs = Math.min(delayMs * 2, RETRY_INTERVAL_MS)) {
      try {
        status = await this.#report(this.#outcome);
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
        if (!hasWarned) this.#warn("cannot record a job's outcome; retrying", error.message);
        hasWarned = true;
      }
      if (status !== "busy") break;
      await sleep((delayMs * (1 + Math.random())) / 2);
    }
    // Before the lease ends, `lost` means that an earlier request or an ack in SQL ended the job.
    const hasExpired = this.hasExpired && !Atomics.load(this.flags, ACKED);
    if ((status === "cancelled" || (status === "lost" && hasExpired)) && !Atomics.load(this.flags, CANCELLED)) {
      this.#warn("job finished after losing its lease; its outcome was not recorded", status);
    }
  }

  async #report({ action, fields, resetsLostCount, reason }: Outcome): Promise<string> {
    const item = { token: this.job.token, ...fields };
    const resets = resetsLostCount && this.job.lost_count > 0;
    if (resets || reason) {
      const extras = { ...(resets && { reset_lost_count: true }), ...(reason && { reason }) };
      try {
        return await this.context.api.report(action, { ...item, ...extras });
      } catch (error) {
        // An older relay rejects these fields. Any other cause of a rejection also fails the next request.
        if (error instanceof Unavailable) throw error;
      }
    }
    return this.context.api.report(action, item);
  }

  #warn(message: string, cause: string): void {
    this.context.send({ type: "warn", message, fields: { id: this.job.id, type: this.job.event_type, cause } });
  }
}
