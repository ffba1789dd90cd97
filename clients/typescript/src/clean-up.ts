// Waits for the code that follows `await worker.run()`. An open server and a slow clean-up both keep the process alive,
// so only the promises of that code show whether it has finished.

import { promiseHooks } from "node:v8";

/** The time for work that nothing awaits, such as the remaining requests after `server.close()`. */
const MIN_CLEAN_UP_MS = 10_000;

const CHECK_INTERVAL_MS = 100;

/**
 * Calls `callback` when the promises that this turn of the event loop creates have settled, including those that their
 * continuations create. The wait does not keep the process alive.
 */
export function afterCleanUp(callback: () => void): void {
  const pending = new Set<Promise<unknown>>();
  let [isFirstTurn, isContinuation] = [true, false];
  setImmediate(() => (isFirstTurn = false));
  const removeHooks = promiseHooks.createHook({
    init: (promise) => void ((isFirstTurn || isContinuation) && pending.add(promise)),
    before: (promise) => void (isContinuation = pending.has(promise)),
    after: () => void (isContinuation = false),
    settled: (promise) => void pending.delete(promise),
  }) as () => void;
  const check = () => {
    if (pending.size > 0) return void setTimeout(check, CHECK_INTERVAL_MS).unref();
    removeHooks();
    callback();
  };
  setTimeout(check, MIN_CLEAN_UP_MS).unref();
}
