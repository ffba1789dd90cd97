// Renews the lease of one job, enforces its deadlines and records its outcome. It has no timer of its own: the runner
// calls `check` regularly.

import { setTimeout as sleep } from "node:timers/promises";

import type { Cancellation, Flags } from "../flags.js";
import type { Level } from "../log.js";
import { ACK, type ClaimedJob, INTERRUPTED, isRequeue, nack, type Outcome, REQUEUE } from "../messages.js";
import { releasePermit } from "../poison.js";
import { REQUEST_TIMEOUT_MS, Unavailable } from "./api.js";
import type { Context } from "./context.js";
import { Latch } from "./latch.js";
import type { SlotOwner } from "./reporter.js";

/** How long a cancelled handler may take to stop before its job is reported anyway. */
export const STOP_TIMEOUT_MS = 10_000;

/** A job may wait for the event loop for a third of its lease, or at least this long. It is then left to others. */
const MIN_START_TIMEOUT_MS = 2000;

const RETRY_INTERVAL_MS = 1000;

export class Lease {
  readonly reported = new Latch();
  /** Set when the application's thread is done with the job. */
  hasEnded = false;
  /** When the job was reported although its handler was still running. */
  abandonedAt: number | undefined;
  /** Whether the job was requeued because the event loop was blocked. */
  hasMissedStart = false;
  /** What each phase waits for: the handler's start, its end, its end after a cancellation, and the relay. */
  #phase: "waiting" | "running" | "stopping" | "reporting" = "waiting";
  /** The end of the phase. While reporting, it is the end of the heartbeats. */
  #deadline = Infinity;
  /** The outcome that a cancellation has chosen. */
  #outcome = REQUEUE;
  readonly #lengthMs: number;
  #renewedAt: number;
  #heartbeatAt: number;
  #isHeartbeatFailing = false;

  constructor(
    private readonly context: Context,
    readonly job: ClaimedJob,
    readonly flags: Flags,
    private readonly timeoutSeconds: number,
    requestedAt: number,
    private readonly owner: SlotOwner,
  ) {
    // The response may be old if this process was suspended.
    this.#renewedAt = Math.min(requestedAt + job.lease_offset_seconds * 1000, performance.now());
    this.#lengthMs = job.lease_seconds * 1000;
    this.#heartbeatAt = this.#renewedAt + this.#lengthMs / 3;
  }

  get hasExpired(): boolean {
    return performance.now() >= this.#renewedAt + this.#lengthMs;
  }

  /**
   * Renews a lease that ended before the job could start, or else gives the job up without a report. The sweeper then
   * counts it as lost. A requeue would have no limit, and a payload that is too slow for the lease is so in every claim.
   */
  async renewOrDrop(): Promise<void> {
    this.#heartbeatAt = Infinity;
    while (!this.flags.isWithdrawn) {
      const sentAt = performance.now();
      const status = await this.#sendHeartbeat(REQUEST_TIMEOUT_MS);
      if (status === "ok") {
        this.#renewedAt = sentAt;
        this.#heartbeatAt = sentAt + this.#lengthMs / 3;
        return;
      }
      // The transaction that has locked the job may be the sweeper's, so the job cannot start yet.
      if (status === "busy") await this.reported.wait(RETRY_INTERVAL_MS);
      else if (this.withdraw(undefined)) {
        this.#log("cannot start a job", "its lease ended before the claim's response was read; use a longer lease");
      }
    }
  }

  /** Begins the wait for the handler's start. */
  handOver(now: number): void {
    if (this.#phase === "waiting") this.#deadline = now + Math.max(this.#lengthMs / 3, MIN_START_TIMEOUT_MS);
  }

  /** Acts on what the application's thread has written to the flags, and on the deadlines that have passed. */
  check(now: number): void {
    if (this.flags.hasSucceeded) this.end(ACK);
    if (this.reported.isSet) return;
    if (this.#phase === "waiting" && this.flags.isRunning) this.#enter("running", this.timeoutSeconds * 1000);
    // The time to decode a payload does not count, because its job would be requeued after every claim.
    if (this.#deadline < Infinity && Atomics.load(this.context.settings.isDecoding, 0) === 1) this.handOver(now);
    if (now >= this.#deadline) {
      if (this.#phase === "reporting") return;
      this.#onDeadline();
    }
    // Heartbeats continue while the handler stops, so that its key's next job does not start early.
    if (now >= this.#heartbeatAt) this.#heartbeat().catch(this.context.fail);
  }

  end(outcome: Outcome): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    if (this.#phase === "reporting") return this.#releaseIfDone();
    const isInterrupted = this.#outcome === INTERRUPTED && isRequeue(outcome);
    this.#finish(this.flags.cancellation === "final" || isInterrupted ? this.#outcome : outcome);
  }

  /** Returns whether the job was kept from starting. If so, it is reported with this outcome, if there is one. */
  withdraw(outcome: Outcome | undefined): boolean {
    if (!this.flags.withdraw()) return false;
    releasePermit(this.flags, this.context.settings.suspectPermit);
    this.#finish(outcome);
    return true;
  }

  cancel(cause: string, cancellation: Cancellation = "final", outcome = REQUEUE): void {
    if (this.flags.hasSucceeded) this.end(ACK);
    if (this.#phase === "stopping" || this.#phase === "reporting" || this.withdraw(REQUEUE)) return;
    this.#outcome = outcome;
    this.#enter("stopping", STOP_TIMEOUT_MS);
    this.flags.cancellation = cancellation;
    this.context.send({ type: "cancel", token: this.job.token, cause });
    const isDeadLetter = outcome.action === "nack" && this.job.attempt >= this.job.max_attempts;
    this.#log("stopping a job", cause, isDeadLetter ? "error" : "warn");
  }

  #enter(phase: "running" | "stopping" | "reporting", timeoutMs: number): void {
    this.#phase = phase;
    this.#deadline = performance.now() + timeoutMs;
  }

  #onDeadline(): void {
    if (this.#phase === "waiting") {
      this.hasMissedStart = this.withdraw(REQUEUE);
    } else if (this.#phase === "running") {
      const cause = `timed out after ${this.timeoutSeconds}s`;
      this.cancel(cause, "final", nack(cause));
    } else {
      this.abandonedAt = performance.now();
      this.flags.cancellation = "final";
      this.#log("cannot stop a job", "its handler is still running; make it use job.cancelled or job.signal");
      this.#finish(this.#outcome);
    }
  }

  #finish(outcome: Outcome | undefined): void {
    // Heartbeats cover a slow report. They end, so that a report that always fails does not keep the job forever.
    this.#enter("reporting", this.#lengthMs);
    void (outcome ? this.#record(outcome) : Promise.resolve())
      .catch(this.context.fail)
      .then(() => {
        this.reported.set();
        this.#releaseIfDone();
      });
  }

  #releaseIfDone(): void {
    if (this.hasEnded && this.reported.isSet) this.owner.release(this.job.token);
  }

  async #heartbeat(): Promise<void> {
    const [sentAt, interval] = [performance.now(), this.#lengthMs / 3];
    // The next heartbeat does not wait for this one, which may be stuck on a dead connection.
    this.#heartbeatAt = sentAt + interval;
    // After this process was suspended, the lease may have expired without being swept. Try once more.
    const remainingMs = this.#renewedAt + this.#lengthMs - sentAt;
    const timeoutMs = Math.min(Math.max(remainingMs, RETRY_INTERVAL_MS), REQUEST_TIMEOUT_MS);
    const status = await this.#sendHeartbeat(timeoutMs);
    this.#isHeartbeatFailing = !status;
    if (status !== "ok") this.#heartbeatAt = Math.min(this.#heartbeatAt, sentAt + RETRY_INTERVAL_MS);
    if (status === "ok" || status === "busy") this.#renewedAt = Math.max(this.#renewedAt, sentAt);
    else if (this.flags.isAcked) return;
    else if (status === "cancelled") this.cancel("an operator cancelled, changed or deleted the job");
    else if (status) this.cancel("the lease expired, or the job was acked with SQL");
    else if (this.hasExpired) this.cancel("no heartbeat was recorded for the length of the lease", "advisory");
  }

  /** Returns the job's status, or nothing if the request has failed. */
  #sendHeartbeat(timeoutMs: number): Promise<string | void> {
    return this.context.reporter
      .report("heartbeat", { token: this.job.token }, this.#isHeartbeatFailing, timeoutMs)
      .catch((error) => {
        if (!(error instanceof Unavailable)) this.context.fail(error);
      });
  }

  /** Reports the outcome, and retries while the relay is unavailable or the job is locked. */
  async #record(outcome: Outcome): Promise<void> {
    let status = "busy";
    // Only a handler that has ended can have the outcome `ack`, so an ack always frees a slot.
    let mayRefill = outcome.action === "ack";
    for (let delayMs = 50, hasFailed = false; ; delayMs = Math.min(delayMs * 2, RETRY_INTERVAL_MS)) {
      const requestedAt = performance.now();
      try {
        status = await this.#report(outcome, hasFailed, mayRefill);
        this.context.outage?.noteSuccess();
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
        if (!hasFailed) this.#log("cannot record a job's outcome; retrying", error.message);
        hasFailed = true;
        this.context.outage?.noteFailure(error, requestedAt);
      }
      if (status !== "busy") break;
      // If responses are being lost, each further claim would leave more jobs waiting for their leases to expire.
      mayRefill = false;
      await sleep((delayMs * (1 + Math.random())) / 2);
    }
    if (status === "ok" && outcome.warning) this.#log("job failed", outcome.warning);
    // Before the lease ends, `lost` means that an earlier request or an ack in SQL ended the job.
    const isDiscarded = status === "cancelled" || (status === "lost" && this.hasExpired && !this.flags.isAcked);
    if (isDiscarded && outcome !== REQUEUE && this.flags.cancellation !== "final") {
      this.#log("job finished after losing its lease; its outcome was not recorded", status);
    }
  }

  #report({ action, fields }: Outcome, isRetry: boolean, mayRefill: boolean): Promise<string> {
    const { reporter } = this.context;
    const item = { token: this.job.token, ...fields };
    return mayRefill ? reporter.ackAndRefill(item, this.owner) : reporter.report(action, item, isRetry);
  }

  #log(message: string, cause: string, level: Level = "warn"): void {
    this.context.log(level, message, { id: this.job.id, type: this.job.event_type, cause });
  }
}
