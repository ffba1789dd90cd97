// Keeps the worker's private relay running. It restarts an engine that dies or freezes.

import { WorkerError } from "../errors.js";
import type { Log } from "../log.js";
import type { EngineSettings } from "../messages.js";
import { Api, REQUEST_TIMEOUT_MS, Unavailable } from "./api.js";
import { EngineProcess, type OnDrained } from "./engine-process.js";
import { Latch } from "./latch.js";

/** The worker fails after this many runs in a row that were shorter than STABLE_RUN_MS. */
const MAX_FAILED_RUNS = 7;
const STABLE_RUN_MS = 10_000;

/** It doubles with each failed run. */
const FIRST_RESTART_DELAY_MS = 100;

/** How long a starting engine may be silent before it counts as frozen. */
const START_SILENCE_TIMEOUT_MS = 60_000;

const PROBE_INTERVAL_MS = 2000;

/**
 * The timeouts of consecutive probes, all of which must fail. A slow engine gets as long as for any request. The first
 * probe also times out if this whole process was suspended, so a second one confirms it.
 */
const PROBE_TIMEOUTS_MS = [REQUEST_TIMEOUT_MS, 3000];

export class Engine {
  readonly #ready = new Latch();
  readonly #stopping = new Latch();
  #process: EngineProcess | undefined;
  #api: Api | undefined;
  #error: WorkerError | undefined;

  constructor(
    private readonly settings: EngineSettings,
    private readonly log: Log,
    private readonly fail: (error: unknown) => void,
    private readonly onDrained: OnDrained,
  ) {}

  /** Resolves when the engine is ready for the first time. If it cannot start, `fail` is called instead. */
  async start(): Promise<void> {
    this.#supervise().catch((error: unknown) => {
      this.#error = error as WorkerError;
      this.fail(error);
    });
    await this.#ready.wait();
  }

  api(): Api {
    if (this.#api) return this.#api;
    throw this.#error ?? new Unavailable("the engine is restarting");
  }

  requestDrain(request: number): void {
    this.#process?.requestDrain(request);
  }

  /** Kills the engine if it has not exited within the timeout. */
  async stop(timeoutMs: number): Promise<void> {
    this.#stopping.set();
    await this.#process?.stop(timeoutMs);
  }

  async #supervise(): Promise<void> {
    for (let failedRuns = 1; ; failedRuns++) {
      const child = (this.#process = new EngineProcess(this.settings, this.log, this.onDrained));
      const isStable = await this.#watch(child);
      if (this.#stopping.isSet) return;
      if (child.hasRefused && this.#ready.isSet) throw new WorkerError(`the engine cannot continue: ${child.cause}`);
      if (isStable) failedRuns = 1;
      else if (!this.#ready.isSet && !child.wasInterrupted) {
        throw new WorkerError(`cannot start the engine: ${child.cause}`);
      }
      if (failedRuns === MAX_FAILED_RUNS) throw new WorkerError(`cannot restart the engine: ${child.cause}`);
      this.log("warn", "the engine has stopped; restarting it", { cause: child.cause });
      if (await this.#stopping.wait(FIRST_RESTART_DELAY_MS * 2 ** (failedRuns - 1))) return;
    }
  }

  /** Waits until the process has exited, and returns whether it had been working for some time. */
  async #watch(child: EngineProcess): Promise<boolean> {
    for (let lines = 0; !(await child.settled.wait(START_SILENCE_TIMEOUT_MS)); lines = child.loggedLines) {
      if (child.loggedLines > lines) continue;
      child.kill("it did not become ready");
      await child.exited.wait();
      // An engine that has logged before may only be waiting for the database, which never fails the worker.
      return lines > 0;
    }
    if (!child.endpoint) return false;
    const [api, readyAt] = [(this.#api = new Api(child.endpoint)), performance.now()];
    this.#ready.set();
    while (!(await child.exited.wait(PROBE_INTERVAL_MS))) {
      // An engine that is shutting down no longer accepts requests.
      if ((await isFrozen(child, api)) && !this.#stopping.isSet) child.kill("it stopped responding");
    }
    this.#api = undefined;
    return performance.now() - readyAt >= STABLE_RUN_MS;
  }
}

async function isFrozen(child: EngineProcess, api: Api): Promise<boolean> {
  for (const timeoutMs of PROBE_TIMEOUTS_MS) {
    // A probe also fails if the engine has just exited.
    if ((await api.isResponsive(timeoutMs)) || (await child.exited.wait(FIRST_RESTART_DELAY_MS))) return false;
  }
  return true;
}
