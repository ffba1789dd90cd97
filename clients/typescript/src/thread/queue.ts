// Claims the jobs of one queue for its free slots, and hands them to the application's thread.

import { WorkerError } from "../errors.js";
import { Flags } from "../flags.js";
import { type QueueSettings, REQUEUE, snooze } from "../messages.js";
import { admit } from "../poison.js";
import { type Claimed, Unavailable } from "./api.js";
import type { Context } from "./context.js";
import { Latch } from "./latch.js";
import { Lease } from "./lease.js";
import type { SlotOwner } from "./reporter.js";

const MAX_JOBS_PER_CLAIM = 250;

/** Relays before release 0.2.0 reject a larger claim, together with the acks of the same request. */
const MAX_JOBS_PER_SMALL_CLAIM = 100;

/** How long abandoned handlers may hold all slots of a queue before the worker fails. */
const ABANDONED_SLOTS_TIMEOUT_MS = 10_000;

/** With `once`, how often an empty queue is tried again while other jobs run. A handler may wait for its own job there. */
const EMPTY_QUEUE_INTERVAL_MS = 1000;

export class Queue implements SlotOwner {
  /** A job uses a slot until it is reported and its handler has ended. */
  readonly leases = new Map<string, Lease>();
  #wakeUp = new Latch();
  #isPaused = false;
  #maxJobsPerClaim = MAX_JOBS_PER_CLAIM;
  /** The number of claims whose jobs are waiting for a renewed lease or for the snooze of a surplus suspect. */
  #pendingStarts = 0;

  constructor(
    private readonly context: Context,
    private readonly settings: QueueSettings,
    private readonly onClaim: () => void,
  ) {}

  /** While this is set, no further claim is sent. */
  set isPaused(value: boolean) {
    if (this.#isPaused && !value) this.wake();
    this.#isPaused = value;
  }

  /** Makes a claim loop that has no free slots look again, and notice a shutdown. */
  wake(): void {
    this.#wakeUp.set();
  }

  check(now: number): void {
    let stuckSlots = 0;
    for (const lease of this.leases.values()) {
      lease.check(now);
      if (now - (lease.abandonedAt ?? now) >= ABANDONED_SLOTS_TIMEOUT_MS) stuckSlots++;
    }
    if (stuckSlots < this.settings.concurrency || this.context.stopping.isSet) return;
    const cause = "all its slots are held by handlers that did not stop after they were cancelled";
    const fix = "restart the process, and make the handlers use job.cancelled or job.signal";
    this.context.fail(new WorkerError(`cannot run the jobs of the queue "${this.settings.name}": ${cause}; ${fix}`));
  }

  async claimJobs(withdrawn: AbortSignal): Promise<void> {
    const { stopping, completion, outage } = this.context;
    const { name: queue, concurrency } = this.settings;
    let [isFailing, wasHeldBack] = [false, false];
    while (!stopping.isSet) {
      const freeSlots = concurrency - this.leases.size;
      if (freeSlots <= 0 || this.#isPaused) {
        await (this.#wakeUp = new Latch()).wait();
        continue;
      }
      const max = Math.min(freeSlots, this.#maxJobsPerClaim);
      const requestedAt = performance.now();
      try {
        const wait = completion && { wait_seconds: wasHeldBack ? EMPTY_QUEUE_INTERVAL_MS / 1000 : 0 };
        const request = { ...this.#claimFields(max), ...wait };
        const onEmpty = completion?.beginClaim(queue);
        const { isHeldBack, ...claimed } = await this.context.api().claim(queue, request, withdrawn);
        [isFailing, wasHeldBack] = [false, isHeldBack];
        outage?.noteSuccess();
        if (claimed.jobs.length > 0) await this.start(claimed);
        else if (!isHeldBack && onEmpty?.() && !stopping.isSet) {
          await (this.#wakeUp = new Latch()).wait(EMPTY_QUEUE_INTERVAL_MS);
        }
      } catch (error) {
        if (error instanceof WorkerError && max > MAX_JOBS_PER_SMALL_CLAIM) {
          // An error with another cause occurs again, and is thrown then.
          this.#maxJobsPerClaim = MAX_JOBS_PER_SMALL_CLAIM;
          continue;
        }
        if (!(error instanceof Unavailable)) throw error;
        if (!isFailing && !stopping.isSet) {
          this.context.log("warn", "cannot claim jobs; retrying", { queue, cause: error.message });
        }
        isFailing = true;
        outage?.noteFailure(error, requestedAt);
        await stopping.wait(1000 * (1 + Math.random()));
      }
    }
  }

  claimForAck(freedSlots: number): object | undefined {
    if (this.context.stopping.isSet || this.#isPaused || this.#pendingStarts > 0) return undefined;
    return { queue: this.settings.name, ...this.#claimFields(Math.min(freedSlots, MAX_JOBS_PER_SMALL_CLAIM)) };
  }

  async start({ jobs, response, requestedAt }: Claimed): Promise<void> {
    const { settings, stopping, completion } = this.context;
    const flags = Flags.allocate(jobs.length);
    const leases = jobs.map((job, index) => {
      const timeout = this.settings.timeouts.get(job.event_type ?? "") ?? settings.timeout ?? Infinity;
      return new Lease(this.context, job, new Flags(flags, index), timeout, requestedAt, this);
    });
    for (const lease of leases) {
      this.leases.set(lease.job.token, lease);
      void completion?.holdUntil(lease.reported);
      if (stopping.isSet || this.#isPaused) lease.withdraw(REQUEUE);
      else if (!admit(lease.job, lease.flags, settings.suspectPermit)) lease.withdraw(snooze(1 + Math.random()));
    }
    this.onClaim();
    this.#pendingStarts++;
    // If the lease has ended, another worker may already be running the job.
    const expired = leases.filter((lease) => lease.hasExpired && !lease.flags.isWithdrawn);
    await Promise.all(expired.map((lease) => lease.renewOrDrop()));
    // Surplus suspects are snoozed before any job starts, because a poison job may crash the process at once.
    for (const lease of leases) if (lease.flags.isWithdrawn) await lease.reported.wait();
    this.#pendingStarts--;
    const now = performance.now();
    for (const lease of leases) lease.handOver(now);
    this.context.send({ type: "start", response, flags });
  }

  release(token: string): void {
    this.leases.delete(token);
    if (this.leases.size < this.settings.concurrency) this.wake();
  }

  #claimFields(max: number): object {
    const { name, lease } = this.context.settings;
    return { worker: name, lease_seconds: lease, max };
  }
}
