// The error classes of the public API.

import * as validate from "./validate.js";

/**
 * Throw this in a handler to make the job a dead letter without further attempts.
 *
 * By default, a dead letter blocks the later jobs with its `key` or `uniqueKey`, until you retry or discard it.
 */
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

/** The worker cannot work, for example because the relay rejected it, or it stopped without recording every outcome. */
export class WorkerError extends Error {
  override name = "WorkerError";
}

/**
 * The call needs a store, but the connection is to a source, such as any MySQL database. Nothing was written. On
 * PostgreSQL, the call aborts the transaction, as any failed statement does.
 */
export class SourceError extends Error {
  override name = "SourceError";
}

/** Makes `instanceof` work across the ES module and CommonJS builds, because an application can load both. */
function shareBetweenBuilds(type: { prototype: Error }, name: string): void {
  const brand = Symbol.for(`outbox-client.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // An application's subclass inherits this method.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && brand in value;
    },
  });
}

for (const [name, type] of Object.entries({ Permanent, Snooze, SourceError, WorkerError })) shareBetweenBuilds(type, name);
