// Converts a payload to the form in which it is stored, and back.

import { types } from "node:util";

import { parse, stringify } from "./json.js";

export function encodePayload(payload: unknown): string | Buffer | null {
  if (payload == null) return null;
  if (types.isUint8Array(payload)) return Buffer.from(payload);
  try {
    return stringify(payload);
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new TypeError(`payload: cannot be serialised to JSON: ${reason}; convert the value first`, { cause });
  }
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
