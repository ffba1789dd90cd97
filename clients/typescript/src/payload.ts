// Converts a payload to the form in which it is stored, and back.

import { types } from "node:util";

import { parse, stringify } from "./json.js";

/** What a handler receives for a payload of the type `T`, if its definition has no schema. */
export type JsonForm<T> = T extends Uint8Array ? Buffer : T extends void ? null : JsonValue<T>;

type JsonValue<T> = T extends bigint
  ? number | bigint
  : T extends { toJSON(): infer Json }
    ? Json
    : T extends readonly unknown[]
      ? { [Index in keyof T]: JsonElement<T[Index]> }
      : T extends string | number | boolean
        ? T
        : T extends object
          ? { [Key in keyof T as T[Key] extends (...values: never[]) => unknown ? never : Key]: JsonValue<T[Key]> }
          : T;

type JsonElement<T> = T extends undefined ? null : JsonValue<T>;

const reportedLosses = new Set<string>();

export function encodePayload(payload: unknown): string | Buffer | null {
  if (payload == null) return null;
  if (types.isUint8Array(payload)) return Buffer.from(payload);
  try {
    const losses = new Set<string>();
    const json = stringify(payload, (description) => losses.add(description));
    losses.forEach(warnOfLoss);
    return json;
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new TypeError(`payload: cannot be serialised to JSON: ${reason}; convert the value first`, { cause });
  }
}

/** An error would stop programs that work because their handlers do not read the value. */
function warnOfLoss(description: string): void {
  if (reportedLosses.has(description)) return;
  reportedLosses.add(description);
  const message = `outbox-client: a payload contains ${description}, which JSON cannot represent; convert the value first`;
  process.emitWarning(message, { code: "OUTBOX_PAYLOAD_CHANGED" });
}

/** Returns what a handler receives: the parsed JSON, or a `Buffer` if the payload is not JSON. */
export function decodePayload(stored: string | Buffer | null): unknown {
  if (typeof stored !== "string") return stored;
  try {
    return parse(stored);
  } catch {
    // SQLite accepts any text.
    return Buffer.from(stored);
  }
}

/** Returns what a handler receives if this payload is enqueued. */
export function asReceived(payload: unknown): unknown {
  return decodePayload(encodePayload(payload));
}
