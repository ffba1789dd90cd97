// The handlers and middleware of a worker. The test helpers call them too, without a relay.

import { types } from "node:util";

import type { Job, Middleware } from "./job.js";
import { callMiddleware } from "./middleware.js";
import { tracing } from "./tracing.js";

/** The key under which a `Worker` of either build has its `Handlers`. */
export const HANDLERS = Symbol.for("outbox-client.handlers");

export interface Handler {
  run: (job: Job<never>) => unknown;
  /** Validates the payload. Only the handlers of job definitions have it. */
  parse?: (payload: unknown) => unknown;
  timeout?: number | undefined;
  storesResult: boolean;
}

export class Handlers {
  readonly #byQueue = new Map<string, Map<string, Handler>>();
  readonly #middleware: Middleware[] = [];

  /** Takes the worker's PostgreSQL schema and the policies that it declares, by queue. */
  constructor(
    readonly schema: string | undefined,
    readonly policies: Partial<Record<string, { max_retries?: number }>>,
  ) {}

  get queues(): string[] {
    return [...this.#byQueue.keys()];
  }

  add(queue: string, jobType: string, handler: Handler): void {
    if (this.has(queue, jobType)) {
      throw new Error(`job type "${jobType}" already has a handler; register each type once`);
    }
    if (typeof handler.run !== "function") throw new TypeError("handler: must be a function");
    this.#byQueue.set(queue, (this.#byQueue.get(queue) ?? new Map<string, Handler>()).set(jobType, handler));
  }

  use(middleware: Middleware): void {
    if (typeof middleware !== "function") throw new TypeError("middleware: must be a function");
    this.#middleware.push(middleware);
  }

  has(queue: string, jobType: string): boolean {
    return this.#byQueue.get(queue)?.has(jobType) ?? false;
  }

  types(queue: string): string[] {
    return [...(this.#byQueue.get(queue)?.keys() ?? [])];
  }

  hasDefinitions(queue: string): boolean {
    return [...(this.#byQueue.get(queue)?.values() ?? [])].some((handler) => handler.parse);
  }

  timeouts(queue: string): Map<string, number> {
    const handlers = [...(this.#byQueue.get(queue) ?? [])];
    return new Map(handlers.flatMap(([jobType, { timeout }]) => (timeout === undefined ? [] : [[jobType, timeout]])));
  }

  /** Gives the job its validated payload, runs the middleware and the handler, and returns the result to store. */
  call(job: Job, isCancelled = () => false): Promise<unknown> {
    return tracing.hooks?.inJobSpan(job, () => this.#call(job), isCancelled) ?? this.#call(job);
  }

  async #call(job: Job): Promise<unknown> {
    const handler = this.#byQueue.get(job.queue)?.get(job.eventType);
    // Another version of the worker may be able to run the job, so neither this error nor one of `parse` is permanent.
    if (!handler) {
      const method = this.hasDefinitions(job.queue) ? "handle" : "handler";
      throw new Error(`no handler for job type "${job.eventType}"; register one with Worker.${method}`);
    }
    if (handler.parse) Object.assign(job, { payload: await handler.parse(job.payload) });
    const result = await this.#callFrom(0, handler, job);
    return handler.storesResult ? result : undefined;
  }

  async #callFrom(index: number, handler: Handler, job: Job): Promise<unknown> {
    const middleware = this.#middleware[index];
    if (middleware) return callMiddleware(middleware, job, () => this.#callFrom(index + 1, handler, job));
    const result: unknown = await handler.run.call(undefined, job as Job<never>);
    if (!types.isGeneratorObject(result)) return result;
    throw new TypeError("the handler is a generator, so its code did not run; use a plain or async function");
  }
}

export function handlersOf(worker: unknown): Handlers {
  const handlers = (worker as { [HANDLERS]?: Handlers } | undefined)?.[HANDLERS];
  if (!handlers) throw new TypeError("worker: must be a Worker");
  return handlers;
}
