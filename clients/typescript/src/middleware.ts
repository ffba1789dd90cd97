// Calls one middleware, so that a job does not end before its handler if the middleware ignores the promise of `next`.

import type { Job, Middleware } from "./job.js";

/** One call of `next`. */
interface Call {
  /** Its promise, followed by those that were chained to it. */
  promises: Promise<unknown>[];
  /** Whether an error would reach the middleware, as it does with `await`, `catch` and `Promise.race`. */
  isObserved: boolean;
}

export async function callMiddleware(middleware: Middleware, job: Job, next: () => Promise<unknown>): Promise<unknown> {
  const calls: Call[] = [];
  let wasSkipped = false;
  const returned = middleware(job, () => {
    if (wasSkipped) {
      const fix = "return a promise that waits for next()";
      process.emitWarning(`a middleware called next() after it had returned, so the handler's outcome is ignored; ${fix}`);
      return next();
    }
    const call: Call = { promises: [], isObserved: false };
    calls.push(call);
    return new WatchedPromise(next(), call);
  });
  const result = await returned;
  wasSkipped = calls.length === 0;
  // A middleware that returns no promise cannot have waited for anything.
  const isAsync = !Object.is(result, returned);
  const ignored = calls.filter((call) => !isAsync || !call.isObserved).flatMap((call) => call.promises);
  if (ignored.length === 0) return result;
  await Promise.allSettled(ignored);
  return (await Promise.all(ignored))[0];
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
    void super.then(undefined, () => undefined);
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
