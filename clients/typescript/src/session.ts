// One run of a worker, as the application's thread sees it. It starts the thread that talks to the relay, and runs the
// handlers of the jobs that this thread claims.

import { AsyncLocalStorage } from "node:async_hooks";
import { existsSync } from "node:fs";
import { Worker as Thread } from "node:worker_threads";

import { WorkerError } from "./errors.js";
import { Execution } from "./execution.js";
import { Flags } from "./flags.js";
import type { Handlers } from "./handlers.js";
import { parse } from "./json.js";
import { limited, type Log, logFatal, messageOf } from "./log.js";
import { ACK, type ClaimedJob, type FromThread, REQUEUE, type Settings, type ToThread } from "./messages.js";
import { releasePermit } from "./poison.js";
import threadPath from "./thread-path.cjs";

/** The token of the job whose handler is running. */
const current = new AsyncLocalStorage<string>();

const UNKNOWN_TYPE_WARNING_INTERVAL_MS = 60_000;

export class Session {
  readonly #thread: Thread;
  readonly #executions = new Map<string, Execution>();
  readonly #logUnknownType: Log;
  #isNoticeScheduled = false;

  constructor(
    private readonly settings: Settings,
    private readonly handlers: Handlers,
    private readonly log: Log,
  ) {
    this.#logUnknownType = limited(log, UNKNOWN_TYPE_WARNING_INTERVAL_MS);
    const path = threadPath();
    if (!path || !existsSync(path)) {
      throw new WorkerError(
        "cannot start the worker: its file thread/main.js is missing; mark outbox-client as external in your bundler, " +
          "and deploy the whole package",
      );
    }
    // The application's flags and preloads, such as monitoring agents, are not meant for this thread. The exception is
    // Yarn Plug'n'Play, without whose preload the file cannot be read.
    const env = process.versions.pnp ? undefined : { ...process.env, NODE_OPTIONS: "" };
    this.#thread = new Thread(path, { workerData: settings, execArgv: [], env });
  }

  get isCalledByHandler(): boolean {
    return this.#executions.has(current.getStore() ?? "");
  }

  async finished(): Promise<void> {
    try {
      await new Promise<void>((resolve, reject) => {
        this.#thread.on("error", (cause) => {
          const error = new WorkerError(`the worker thread failed: ${messageOf(cause)}`, { cause });
          logFatal(this.log, error);
          reject(error);
        });
        this.#thread.on("message", (message: FromThread) => {
          if (message.type === "start") this.#start(message.response, message.flags);
          else if (message.type === "cancel") this.#executions.get(message.token)?.abort(message.cause);
          else if (message.type === "log") this.log(message.level, message.message, message.fields);
          // Under `node --watch`, Node.js sends messages of its own through the same port.
          else if (message.type !== "stopped") return;
          else if (message.error === undefined) resolve();
          else reject(new WorkerError(message.error));
        });
      });
    } finally {
      for (const execution of this.#executions.values()) execution.abort("the worker has stopped");
      await this.#thread.terminate();
    }
  }

  stop(): void {
    this.#send({ type: "stop" });
  }

  #start(response: string, flags: Int32Array): void {
    Atomics.store(this.settings.isDecoding, 0, 1);
    const { jobs } = parse(response) as { jobs: ClaimedJob[] };
    Atomics.store(this.settings.isDecoding, 0, 0);
    for (const [index, job] of jobs.entries()) {
      const execution = new Execution(job, new Flags(flags, index), this.handlers.schema);
      this.#executions.set(job.token, execution);
      // With one callback per handler, a finished job has its outcome before the next handler can block.
      setImmediate(() => void current.run(job.token, () => this.#execute(execution)));
    }
  }

  async #execute(execution: Execution): Promise<void> {
    const { claimed, flags } = execution;
    const outcome = flags.start() ? await execution.run(this.handlers, this.log, this.#logUnknownType) : REQUEUE;
    this.#executions.delete(claimed.token);
    releasePermit(flags, this.settings.suspectPermit);
    if (outcome !== ACK) return this.#send({ type: "ended", token: claimed.token, outcome });
    // If another handler blocks before the notice is sent, the thread finds the flag by itself.
    flags.succeed();
    if (this.#isNoticeScheduled) return;
    this.#isNoticeScheduled = true;
    setImmediate(() => {
      this.#isNoticeScheduled = false;
      this.#send({ type: "succeeded" });
    });
  }

  #send(message: ToThread): void {
    this.#thread.postMessage(message);
  }
}
