// The public interface of a worker. It collects the handlers and settings, and leaves running them to a session.

import type { JobDefinition } from "./definition.js";
import { engineSettings } from "./engine-config.js";
import { HANDLERS, Handlers } from "./handlers.js";
import type { Job, Middleware } from "./job.js";
import { createLog, type Log, logFatal } from "./log.js";
import type { Settings } from "./messages.js";
import { checkConfig, type CheckedConfig, OPTIONS, type WorkerConfig, type WorkerOptions } from "./options.js";
import type { JsonForm } from "./payload.js";
import { processPermit } from "./poison.js";
import { type ScheduleOptions, Schedules } from "./schedule.js";
import { Session } from "./session.js";
import { handleSignals } from "./signals.js";
import * as validate from "./validate.js";

/** Runs jobs, which it claims from a private relay that it starts itself, or from a shared one. */
export class Worker {
  readonly #config: CheckedConfig;
  readonly #log: Log;
  readonly #handlers: Handlers;
  readonly #schedules = new Schedules();
  #session: Session | undefined;
  /** Resolves when the promise from `run` has settled. */
  #stopped = Promise.resolve();
  #hasRun = false;
  #isStopping = false;

  /** Serves the queues of the definitions that you pass to {@link handle}. Nothing starts before {@link run}. */
  constructor(config: WorkerConfig);
  /** Serves one queue through the worker API of `outbox run` at `url`. */
  constructor(url: string, queue: string, options?: WorkerOptions);
  constructor(target: WorkerConfig | string, queue?: string, options: WorkerOptions = {}) {
    const hasConfig = validate.typeName(target) === "Object";
    if (hasConfig && queue !== undefined) throw new TypeError("queue: must be an option in the first argument");
    if (!hasConfig) validate.options(options, OPTIONS);
    const config = hasConfig
      ? (target as WorkerConfig)
      : { ...options, url: (target as string) ?? "", queue: validate.text("queue", queue, 128) };
    this.#config = checkConfig(config);
    const engine = "url" in this.#config.relay ? undefined : this.#config.relay;
    this.#handlers = new Handlers(engine?.schema, engine?.config.queues ?? {});
    // Programs that use the positional form may rely on its silence on standard output.
    this.#log = createLog(config.onLog, config.onWarning, hasConfig);
    Object.defineProperty(this, HANDLERS, { value: this.#handlers });
  }

  /** Registers the handler of a job definition. It receives the validated payload, and its result is stored. */
  handle<Payload>(definition: JobDefinition<never, Payload>, handler: (job: Job<Payload>) => unknown): this {
    const { queue, type, parse, timeout } = this.#checkDefinition("handle", definition);
    this.#handlers.add(queue, type, { run: handler, parse, timeout, storesResult: true });
    return this;
  }

  /** Registers a function or async function for the jobs of this type in the worker's `queue`. */
  handler<Payload = unknown>(jobType: string, handler: (job: Job<JsonForm<Payload>>) => unknown): this {
    const { queue, storeResults } = this.#config;
    if (queue === null) throw new Error("queue: is missing; pass this option, or use Worker.handle with a definition");
    this.#handlers.add(queue, validate.text("jobType", jobType, 255), { run: handler, storesResult: storeResults });
    return this;
  }

  /** Adds a function that wraps every handler. The first one that you add is the outermost. */
  use(middleware: Middleware): this {
    this.#handlers.use(middleware);
    return this;
  }

  /** Enqueues a job at each tick of a cron expression, once for all workers that have the schedule. */
  schedule<Input>(definition: JobDefinition<Input, unknown>, cron: string, options: ScheduleOptions<Input> = {}): this {
    if ("url" in this.#config.relay) {
      throw new Error("Worker.schedule needs the option database; add the schedule to the shared relay's outbox.toml");
    }
    this.#schedules.add(this.#checkDefinition("schedule", definition), cron, options);
    if (definition.priority) {
      const cause = "schedules have no priority, so their jobs get 0; give urgent scheduled jobs a queue of their own";
      this.#log("warn", "ignoring the priority of a scheduled job", { type: definition.type, cause });
    }
    return this;
  }

  /**
   * Runs jobs until {@link stop} is called or, unless `handleSignals` is false, the process receives SIGINT, SIGTERM
   * or nodemon's SIGUSR2. A second signal ends the process. With `once`, the worker also stops when no job is running
   * or ready to run, and its engine has delivered the events that are due.
   *
   * Rejects with a `WorkerError` if the worker cannot work, or if an outcome could not be recorded.
   */
  async run(options: { handleSignals?: boolean | undefined; once?: boolean | undefined } = {}): Promise<void> {
    validate.options(options, ["handleSignals", "once"]);
    const once = options.once ?? false;
    if (typeof once !== "boolean") throw new TypeError("once: must be a boolean");
    if (this.#handlers.queues.length === 0) {
      throw new Error("the worker has no handlers; register one with Worker.handler or Worker.handle");
    }
    if (this.#hasRun) throw new Error("a worker can run only once; create another Worker");
    if (this.#isStopping) return;
    this.#hasRun = true;
    const stopped = Promise.withResolvers<void>();
    this.#stopped = stopped.promise;
    const releaseSignals = (options.handleSignals ?? true) ? handleSignals(() => void this.stop(), this.#log) : undefined;
    try {
      await this.#schedules.applySchemas();
      this.#session = new Session(this.#settings(once), this.#handlers, this.#log);
      if (this.#isStopping) this.#session.stop();
      await this.#session.finished();
    } catch (error) {
      if (!this.#session) logFatal(this.#log, error);
      throw error;
    } finally {
      releaseSignals?.();
      // The caller of `run` sees its result first, because the caller of `stop` may end the process.
      setImmediate(stopped.resolve);
    }
  }

  /**
   * Begins a graceful shutdown, and resolves when it is complete. It never rejects, because {@link run} reports errors.
   * In a handler, it resolves immediately, because the shutdown waits for that handler.
   *
   * @returns A `Promise<void>`. The declared type is `any`, so that callers and overrides that expect `void` compile.
   */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  stop(): any {
    this.#isStopping = true;
    this.#session?.stop();
    return this.#session?.isCalledByHandler ? Promise.resolve() : this.#stopped;
  }

  /** A definition may come from the package's other build, so only its shape counts. */
  #checkDefinition<T extends JobDefinition<never, unknown>>(method: string, definition: T): T {
    if (this.#hasRun) throw new Error(`the worker has already started; call Worker.${method} before Worker.run`);
    if (typeof definition?.parse !== "function" || typeof definition.queue !== "string") {
      throw new TypeError("definition: must be the result of defineJob");
    }
    return definition;
  }

  #settings(once: boolean): Settings {
    const { relay, queues, concurrency, settings } = this.#config;
    const served = this.#handlers.queues;
    const unused = [...queues.keys()].find((name) => !served.includes(name));
    if (unused !== undefined) throw new Error(`queues.${unused}: has no handlers; register one, or correct the name`);
    const schedules = this.#schedules;
    const scheduleQueues = served.filter((queue) => this.#handlers.types(queue).every((type) => schedules.has(queue, type)));
    return {
      ...settings,
      once,
      relay:
        "url" in relay ? relay : { ...engineSettings(relay, settings.name, served, schedules.tables), scheduleQueues, once },
      queues: served.map((name) => ({
        name,
        concurrency: queues.get(name)?.concurrency ?? concurrency,
        timeouts: this.#handlers.timeouts(name),
      })),
      suspectPermit: processPermit(),
      isDecoding: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
    };
  }
}
