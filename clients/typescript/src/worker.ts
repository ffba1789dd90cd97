// The public interface of a worker. It runs the handlers, and leaves claims and leases to the code in thread/.

import { hostname } from "node:os";
import { Worker as Thread } from "node:worker_threads";

import { WorkerError } from "./errors.js";
import { type Handler, runHandler } from "./execution.js";
import type { Job } from "./job.js";
import { parse } from "./json.js";
import type { ClaimedJob, FromThread, Settings, ToThread, Warn } from "./messages.js";
import { releasePermit } from "./poison.js";
import * as validate from "./validate.js";

export interface WorkerOptions {
  /** The bearer token of the worker API. */
  token?: string | undefined;
  /** The maximum number of jobs to run at once. The default is 1. */
  concurrency?: number | undefined;
  /** The name that operators see. The default is `HOST-PID`. */
  name?: string | undefined;
  /** Overrides the queue's lease, in seconds. */
  lease?: number | undefined;
  /** The seconds after which a job is cancelled and its attempt fails. There is no limit by default. */
  timeout?: number | undefined;
  /** The seconds for which jobs may continue after a shutdown begins. The default is 10. */
  grace?: number | undefined;
  /** Receives the worker's warnings. The default is `console.warn`. */
  onWarning?: ((message: string, fields: Record<string, unknown>) => void) | undefined;
}

const OPTIONS = ["token", "concurrency", "name", "lease", "timeout", "grace", "onWarning"];

const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** A timer cannot wait for 25 days. */
const MAX_WAIT = 24 * validate.DAY;

const suspectPermit = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));

/** Runs the jobs of one queue, which it claims from the worker API of `outbox run` at `url`. */
export class Worker {
  readonly #settings: Settings;
  readonly #warn: Warn;
  readonly #handlers = new Map<string, Handler>();
  readonly #running = new Map<string, AbortController>();
  #thread: Thread | undefined;
  #isStopping = false;

  constructor(url: string, queue: string, options: WorkerOptions = {}) {
    validate.options(options, OPTIONS);
    const { lease, timeout } = options;
    this.#settings = {
      url: checkUrl(url),
      token: checkToken(options.token),
      queue: validate.text("queue", queue, 128),
      name: validate.optionalText("name", options.name, 128) ?? `${hostname().slice(0, 64)}-${process.pid}`,
      concurrency: validate.integer("concurrency", options.concurrency ?? 1, 1, 1000),
      lease: lease == null ? undefined : validate.seconds("lease", lease, 1, 43200),
      timeout: timeout == null ? undefined : validate.seconds("timeout", timeout, 0.001, MAX_WAIT),
      grace: validate.seconds("grace", options.grace ?? 10, 0, MAX_WAIT),
      suspectPermit,
    };
    this.#warn = options.onWarning ?? ((message, fields) => console.warn(`outbox-client: ${message}`, fields));
  }

  /** Registers a function or async function for the jobs of this type. */
  handler<Payload = unknown>(jobType: string, handler: (job: Job<Payload>) => unknown): this {
    if (this.#handlers.has(validate.text("jobType", jobType, 255))) {
      throw new Error(`job type "${jobType}" already has a handler; register each type once`);
    }
    if (typeof handler !== "function") throw new TypeError("handler: must be a function");
    this.#handlers.set(jobType, handler);
    return this;
  }

  /**
   * Runs jobs until {@link stop} is called or, unless `handleSignals` is false, the process receives SIGINT or SIGTERM.
   *
   * Rejects with a {@link WorkerError} if the relay rejects the worker, or if an outcome could not be recorded.
   */
  async run(options: { handleSignals?: boolean | undefined } = {}): Promise<void> {
    validate.options(options, ["handleSignals"]);
    if (this.#handlers.size === 0) throw new Error("the worker has no handlers; register one with Worker.handler");
    if (this.#thread) throw new Error("a worker can run only once; create another Worker");
    if (this.#isStopping) return;
    const script = new URL("./thread/main.js", import.meta.url);
    // The application's flags, such as --import or --input-type, are not meant for this thread.
    const thread = new Thread(script, { workerData: this.#settings, execArgv: [] });
    this.#thread = thread;
    const stop = () => this.stop();
    if (options.handleSignals ?? true) for (const signal of SIGNALS) process.on(signal, stop);
    try {
      await new Promise<void>((resolve, reject) => {
        thread.on("error", (cause) => reject(new WorkerError(`the worker thread failed: ${cause.message}`, { cause })));
        thread.on("message", (message: FromThread) => {
          if (message.type === "start") this.#start(message.response, message.flagsByToken);
          else if (message.type === "cancel") this.#running.get(message.token)?.abort(new Error(message.cause));
          else if (message.type === "warn") this.#warn(message.message, message.fields);
          else if (message.error === undefined) resolve();
          else reject(new WorkerError(message.error));
        });
      });
    } finally {
      for (const controller of this.#running.values()) controller.abort(new Error("the worker has stopped"));
      await thread.terminate();
      for (const signal of SIGNALS) process.off(signal, stop);
    }
  }

  /** Begins a graceful shutdown and returns immediately. The promise from {@link run} settles when it is complete. */
  stop(): void {
    this.#isStopping = true;
    this.#send({ type: "stop" });
  }

  #start(response: string, flagsByToken: Map<string, Int32Array>): void {
    for (const job of (parse(response) as { jobs: ClaimedJob[] }).jobs) {
      const flags = flagsByToken.get(job.token);
      if (!flags) continue;
      const controller = new AbortController();
      this.#running.set(job.token, controller);
      // With one event loop turn per handler, a finished job is reported before the next handler can block.
      setImmediate(() => void this.#execute(job, flags, controller.signal));
    }
  }

  async #execute(job: ClaimedJob, flags: Int32Array, signal: AbortSignal): Promise<void> {
    const outcome = await runHandler(this.#handlers, job, flags, signal, this.#warn);
    this.#running.delete(job.token);
    releasePermit(flags, suspectPermit);
    this.#send({ type: "ended", token: job.token, outcome });
  }

  #send(message: ToThread): void {
    this.#thread?.postMessage(message);
  }
}

// These errors omit the values, which may contain secrets.

function checkUrl(url: string): string {
  if (/^https?:\/\/[^@?#\s]+$/.test(url) && URL.canParse(url)) return url;
  throw new TypeError(
    "url: must be like http://127.0.0.1:9466, without credentials or a query; pass a bearer token as token",
  );
}

function checkToken(token: string | undefined): string | undefined {
  if (token == null) return undefined;
  if (typeof token === "string" && /^[ -~]+$/.test(token.trim())) return token.trim();
  throw new TypeError("token: must be one line of printable ASCII; omit it to send no token");
}
