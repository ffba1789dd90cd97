// Keeps the worker's private relay running. It restarts an engine that dies or freezes.

import { WorkerError } from "../errors.js";
import type { Log } from "../log.js";
import type { EngineSettings } from "../messages.js";
import { Api, Unavailable } from "./api.js";
import { EngineProcess } from "./engine-process.js";
import { Latch } from "./latch.js";

/** The worker fails after this many runs in a row that were shorter than STABLE_RUN_MS. */
const MAX_FAILED_RUNS = 7;
const STABLE_RUN_MS = 10_000;

/** It doubles with each failed run. */
const FIRST_RESTART_DELAY_MS = 100;

/** How long a starting engine may be silent before it counts as frozen. */
const START_SILENCE_TIMEOUT_MS = 60_000;

const PROBE_INTERVAL_MS = 2000;
const PROBE_TIMEOUT_MS = 3000;

/** A single probe also times out if this whole process was suspended. */
const MAX_FAILED_PROBES = 3;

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

  async stop(): Promise<void> {
    this.#stopping.set();
    await this.#process?.stop();
  }

  async #supervise(): Promise<void> {
    for (let failedRuns = 1; ; failedRuns++) {
      const child = (this.#process = new EngineProcess(this.settings, this.log));
      const isStable = await this.#watch(child);
      if (this.#stopping.isSet) return;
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
    let failedProbes = 0;
    while (!(await child.exited.wait(failedProbes > 0 ? FIRST_RESTART_DELAY_MS : PROBE_INTERVAL_MS))) {
      failedProbes = (await api.isResponsive(PROBE_TIMEOUT_MS)) ? 0 : failedProbes + 1;
      if (failedProbes === MAX_FAILED_PROBES) child.kill("it stopped responding");
    }
    this.#api = undefined;
    return performance.now() - readyAt >= STABLE_RUN_MS;
  }
}
