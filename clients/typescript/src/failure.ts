// Turns what a handler has thrown into the error that is stored with the job. Only names, messages and stack traces are
// used, because an error's other properties may hold secrets.

import { inspect } from "node:util";

import { Permanent } from "./errors.js";
import { nack, type Outcome } from "./messages.js";

const MAX_ERRORS = 10;

/** The relay cuts a longer message. */
const MAX_MESSAGE_BYTES = 1000;

export function failure(error: unknown): Outcome {
  if (!isError(error)) return nack(inspect(error, { breakLength: Infinity }));
  const errors = withCauses(error);
  if (error instanceof Permanent) return nack((error.message || error.name) + stacks(errors.slice(1)), true);
  return nack(messages(errors) + stacks(errors));
}

/** `instanceof` alone misses the errors of another realm, such as those of Node itself under Jest. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Error.isError(value);
}

/** Returns the error and everything that `cause` and `errors` lead to, once each. */
function withCauses(error: Error): (Error | string)[] {
  const found = new Set<Error | string>([error]);
  for (const parent of found) {
    if (typeof parent === "string") continue;
    const { cause, errors } = parent as { cause?: unknown; errors?: unknown };
    const children = [typeof cause === "string" || isError(cause) ? cause : "", ...listedErrors(errors)];
    for (const child of children) if (child && found.size < MAX_ERRORS) found.add(child);
  }
  return [...found];
}

function listedErrors(errors: unknown): Error[] {
  return Array.isArray(errors) ? errors.filter(isError) : [];
}

/** The messages share the space, so that a long one, such as a failed query, leaves room for its cause. */
function messages(errors: (Error | string)[]): string {
  const separator = "; caused by ";
  const texts = errors.map((error) => (typeof error === "string" ? error : title(error)));
  const whole = texts.join(separator);
  if (Buffer.byteLength(whole) <= MAX_MESSAGE_BYTES) return whole;
  const share = MAX_MESSAGE_BYTES / texts.length - separator.length;
  return texts.map((text) => Buffer.from(text).toString("utf8", 0, share)).join(separator);
}

function title({ name, message }: Error): string {
  return message ? `${name}: ${message}` : name;
}

/** The form feed keeps the stack traces out of the job's `last_error`. */
function stacks(errors: (Error | string)[]): string {
  const texts = errors.map((error) => (typeof error === "string" ? error : (error.stack ?? error.message)));
  return texts.length > 0 ? `\f${texts.join("\nCaused by: ")}` : "";
}
