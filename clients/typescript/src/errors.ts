// The error classes of the public API.

import * as validate from "./validate.js";

/** Throw this in a handler to make the job a dead letter without further attempts. */
export class Permanent extends Error {
  override name = "Permanent";
}

/**
 * Throw this in a handler to run the job again after `seconds`, without using up an attempt. The first line of `reason`
 * is stored with the job, and `outbox show` displays it.
 */
export class Snooze extends Error {
  override name = "Snooze";
  readonly seconds: number;
  readonly reason: string | undefined;

  constructor(seconds: number, reason?: string) {
    super(`snoozed for ${seconds} seconds`);
    this.seconds = validate.seconds("seconds", seconds, 0, 365 * validate.DAY);
    this.reason = reason == null ? undefined : String(reason);
  }
}

/** The relay rejected the worker, or the worker stopped without recording every outcome. */
export class WorkerError extends Error {
  override name = "WorkerError";
}
