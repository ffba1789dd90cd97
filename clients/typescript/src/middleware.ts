// Calls one middleware. It can replace the handler's error with its own, but only the handler's success completes a job.

import type { Job, Middleware } from "./job.js";

const NEXT_NOT_CALLED = "a middleware returned without calling next(); call it, or throw Snooze to postpone the job";

export async function callMiddleware(middleware: Middleware, job: Job, next: () => Promise<unknown>): Promise<unknown> {
  let lastCall: Promise<unknown> | undefined;
  let hasEnded = false;
  let result: unknown;
  try {
    result = await middleware(job, () => {
      lastCall = hasEnded ? Promise.reject(new Error("next() was called after its middleware had returned")) : next();
      // If the middleware ignores this promise, its rejection must not end the process.
      lastCall.catch(() => undefined);
      return lastCall;
    });
  } finally {
    hasEnded = true;
  }
  if (!lastCall) throw new Error(NEXT_NOT_CALLED);
  const handlerResult = await lastCall;
  return result === undefined ? handlerResult : result;
}
