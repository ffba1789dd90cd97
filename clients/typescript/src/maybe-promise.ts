// Lets the same code run synchronously on better-sqlite3, whose transactions cannot await, and asynchronously elsewhere.

export type MaybePromise<T> = T | Promise<T>;

/** Unlike `instanceof`, this also recognises a promise from outside a test runner's sandbox. */
export function isPromise<T>(value: MaybePromise<T>): value is Promise<T> {
  return typeof (value as Partial<Promise<T>> | null | undefined)?.then === "function";
}

/** Calls `next` immediately, unless `value` is a promise. */
export function andThen<T, U>(value: MaybePromise<T>, next: (value: T) => MaybePromise<U>): MaybePromise<U> {
  return isPromise(value) ? value.then(next) : next(value);
}

/** Like `try` and `catch`, for an action that may return a promise. */
export function attempt<T>(action: () => MaybePromise<T>, onError: (error: unknown) => MaybePromise<T>): MaybePromise<T> {
  try {
    const result = action();
    return isPromise(result) ? result.then(undefined, onError) : result;
  } catch (error) {
    return onError(error);
  }
}
