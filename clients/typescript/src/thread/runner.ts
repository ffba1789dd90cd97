// Runs the engine and the queues of a worker, and shuts them down.

import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { WorkerError } from "../errors.js";
import { type Log, logFatal, messageOf, oneLine } from "../log.js";
import { type FromThread, INTERRUPTED, type Settings, type ToThread } from "../messages.js";
import { Api, REQUEST_TIMEOUT_MS } from "./api.js";
import { Completion } from "./completion.js";
import type { Context } from "./context.js";
import { Engine } from "./engine.js";
import { Latch } from "./latch.js";
import { type Lease, STOP_TIMEOUT_MS } from "./lease.js";
import { Outage } from "./outage.js";
import { Queue } from "./queue.js";
import { Reporter } from "./reporter.js";

/** One timer serves the deadlines of all jobs. */
const CHECK_INTERVAL_MS = 50;

/**
 * The time for all steps of a shutdown that follow the grace period: cancelled handlers stop, withdrawn claims return,
 * outcomes are recorded, and the engine exits.
 */
const SHUTDOWN_TIMEOUT_MS = STOP_TIMEOUT_MS + REQUEST_TIMEOUT_MS;

/** How long the application's thread may take to end this one before its event loop counts as blocked. */
const TERMINATE_TIMEOUT_MS = 5000;

const OUTCOMES_NOT_RECORDED =
  "cannot record all job outcomes before stopping, because the relay is unavailable or the jobs are locked; " +
  "those jobs will run again when their leases expire";

export class Runner {
  readonly #context: Context;
  readonly #relay: Api | Engine;
  readonly #queues: Queue[];
  #checkTimer: NodeJS.Timeout | undefined;
  #isLoopBlocked = false;
  #shutdownDeadline = 0;
  #error: string | undefined;

  constructor(settings: Settings, send: (message: FromThread) => void) {
    const log: Log = (level, message, fields) => send({ type: "log", level, message, fields });
    const stopping = new Latch();
    const fail = (error: unknown) => {
      if (this.#error === undefined) logFatal(log, error);
      this.#error ??= messageOf(error);
      stopping.set();
    };
    const onDrained = (request: number, error?: string) => this.#context.completion?.onDrained(request, error);
    const relay = "url" in settings.relay ? new Api(settings.relay) : new Engine(settings.relay, log, fail, onDrained);
    const api = () => (relay instanceof Engine ? relay.api() : relay);
    this.#relay = relay;
    const wakeQueues = () => this.#queues.forEach((queue) => queue.wake());
    const requestDrain = relay instanceof Engine ? (request: number) => relay.requestDrain(request) : undefined;
    const onDone = (error?: string) => (error === undefined ? stopping.set() : fail(new WorkerError(error)));
    const completion = settings.once ? new Completion(settings.queues.length, requestDrain, wakeQueues, onDone) : undefined;
    // A running job may outlast an outage for as long as it has its lease.
    const isRunningJobs = () => this.#leases().some((lease) => !lease.hasEnded && !lease.hasExpired);
    const outage = settings.once ? new Outage(isRunningJobs, fail) : undefined;
    this.#context = { settings, api, reporter: new Reporter(api, fail), stopping, completion, outage, send, log, fail };
    const keepChecking = () => (this.#checkTimer ??= setInterval(() => this.#onTimer(), CHECK_INTERVAL_MS));
    this.#queues = settings.queues.map((queue) => new Queue(this.#context, queue, keepChecking));
  }

  receive(message: ToThread): void {
    if (message.type === "stop") this.#context.stopping.set();
    else if (message.type === "succeeded") this.#check();
    else for (const queue of this.#queues) queue.leases.get(message.token)?.end(message.outcome);
  }

  async run(): Promise<void> {
    const { stopping, send } = this.#context;
    const engine = this.#relay instanceof Engine ? this.#relay : undefined;
    if (engine) await Promise.race([engine.start(), stopping.wait()]);
    await this.#serve();
    await engine?.stop(this.#remainingMs());
    send({ type: "stopped", error: this.#error });
    await sleep(TERMINATE_TIMEOUT_MS);
    this.#warnWhileBlocked("the worker has stopped, but the event loop is blocked", { cause: this.#error });
  }

  async #serve(): Promise<void> {
    const { settings, stopping, fail } = this.#context;
    const claimsEnded = new Latch();
    const withdrawals = new Map(this.#queues.map((queue) => [queue, new AbortController()]));
    const claims = [...withdrawals].map(([queue, { signal }]) => queue.claimJobs(signal).catch(fail));
    void Promise.all(claims).then(() => claimsEnded.set());
    await stopping.wait();
    for (const [queue, withdrawal] of withdrawals) {
      withdrawal.abort();
      queue.wake();
    }
    await this.#allReported(settings.grace * 1000);
    this.#shutdownDeadline = performance.now() + SHUTDOWN_TIMEOUT_MS;
    for (const lease of this.#leases()) lease.cancel("the grace period of the shutdown has ended", "advisory", INTERRUPTED);
    // A withdrawn claim can still return jobs, which are then requeued.
    await claimsEnded.wait(this.#remainingMs());
    if (!(await this.#allReported(this.#remainingMs()))) fail(new WorkerError(OUTCOMES_NOT_RECORDED));
  }

  #remainingMs(): number {
    return this.#shutdownDeadline - performance.now();
  }

  #leases(): Lease[] {
    return this.#queues.flatMap((queue) => [...queue.leases.values()]);
  }

  async #allReported(timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    // An ack that was sent before the shutdown can return further jobs, which are then requeued.
    while (this.#leases().some((lease) => !lease.reported.isSet)) {
      const results = await Promise.all(this.#leases().map((lease) => lease.reported.wait(deadline - performance.now())));
      if (!results.every(Boolean)) return false;
    }
    return true;
  }

  #check(): void {
    const now = performance.now();
    for (const queue of this.#queues) queue.check(now);
  }

  #onTimer(): void {
    this.#check();
    const leases = this.#leases();
    // A job that has missed its start ends as soon as the event loop reaches it.
    const isBlocked = leases.some((lease) => lease.hasMissedStart && !lease.hasEnded);
    if (isBlocked && !this.#isLoopBlocked) {
      const cause = "jobs cannot start; move blocking work out of the event loop, or lower concurrency";
      this.#warnWhileBlocked("the event loop is blocked; leaving jobs to other workers", { cause });
    }
    this.#isLoopBlocked = isBlocked;
    for (const queue of this.#queues) queue.isPaused = isBlocked;
    if (leases.length > 0) return;
    clearInterval(this.#checkTimer);
    this.#checkTimer = undefined;
  }

  /** A blocked event loop may never print the warning. */
  #warnWhileBlocked(message: string, fields: Record<string, unknown>): void {
    const { settings, log } = this.#context;
    try {
      if (settings.logsToConsole) return void writeSync(2, `${oneLine(message, fields)}\n`);
    } catch {
      // Standard error is full or closed.
    }
    log("warn", message, fields);
  }
}
