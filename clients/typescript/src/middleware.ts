// Calls one middleware, so that a job does not end before its handler if the middleware ignores the promise of `next`.

import type { Job, Middleware } from "./job.js";
import { messageOf } from "./log.js";

const FIX = "return a promise that waits for next()";

/** One call of `next`. */
interface Call {
  /** Its promise, followed by those that were chained to it. */
  promises: Promise<unknown>[];
  /** Whether an error would reach the middleware, as it does with `await`, `catch` and `Promise.race`. */
  isObserved: boolean;
  /** Whether the middleware waited for anything after the call. */
  hasWaited: boolean;
  hasFailed: boolean;
  /** Receives the error of each of these promises. */
  onError: (error: unknown) => void;
}

export async function callMiddleware(middleware: Middleware, job: Job, next: () => Promise<unknown>): Promise<unknown> {
  const calls: Call[] = [];
  let hasEnded = false;
  let fail: (error: unknown) => void;
  const failed = new Promise<never>((_, reject) => (fail = reject));
  const watchedNext = (): Promise<unknown> => {
    if (hasEnded && calls.length === 0) {
      process.emitWarning(`a middleware called next() after it had returned, so the handler's outcome is ignored; ${FIX}`);
      return next();
    }
    const onError = (error: unknown) => {
      if (call.hasFailed) return;
      call.hasFailed = true;
      const isLate = hasEnded;
      setImmediate(() => {
        if (call.isObserved || !mayAwaitCallback(call)) return;
        if (isLate) process.emitWarning(`a handler failed after its middleware had returned: ${messageOf(error)}; ${FIX}`);
        // A middleware that waits only for a success would never end.
        else fail(error);
      });
    };
    const call: Call = { promises: [], isObserved: false, hasWaited: false, hasFailed: false, onError };
    calls.push(call);
    // If the middleware returns without waiting, `hasEnded` is set between these two microtasks.
    queueMicrotask(() => queueMicrotask(() => (call.hasWaited = !hasEnded)));
    return new WatchedPromise(next(), call);
  };
  failed.catch(() => undefined);
  const ended = Promise.resolve(middleware(job, watchedNext)).finally(() => (hasEnded = true));
  const result = await Promise.race([ended, failed]);
  const isIgnored = (call: Call) => !call.isObserved && (call.hasFailed || !mayAwaitCallback(call));
  const ignored = calls.filter(isIgnored).flatMap((call) => call.promises);
  if (ignored.length === 0) return result;
  await Promise.allSettled(ignored);
  return (await Promise.all(ignored))[0];
}

/** Recognizes `new Promise((resolve) => next().then(resolve))`, which may also resolve with a fallback. */
function mayAwaitCallback(call: Call): boolean {
  return call.hasWaited && call.promises.length > 1;
}

/** This is a subclass, because `await` bypasses the method `then` of a plain promise. */
class WatchedPromise<T> extends Promise<T> {
  static override readonly [Symbol.species] = Promise;
  readonly #source: Promise<T>;
  readonly #call: Call;

  constructor(source: Promise<T>, call: Call) {
    super((resolve) => resolve(source));
    this.#source = source;
    this.#call = call;
    call.promises.push(source);
    // A handler can fail while the middleware is still running, which must not end the process.
    void super.then(undefined, call.onError);
  }

  override then<A = T, B = never>(
    onFulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    if (onRejected) this.#call.isObserved = true;
    return new WatchedPromise(this.#source.then(onFulfilled, onRejected), this.#call);
  }

  override finally(onFinally?: (() => void) | null): Promise<T> {
    return new WatchedPromise(this.#source.finally(onFinally), this.#call);
  }
}
