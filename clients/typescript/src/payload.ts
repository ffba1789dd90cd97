// Converts a payload to the form in which it is stored, and back.

import { types } from "node:util";

import { parse, stringify } from "./json.js";
import { messageOf } from "./log.js";
import { attempt } from "./maybe-promise.js";
import * as validate from "./validate.js";

/** What a handler receives for a payload of the type `T`, if its definition has no schema. */
export type JsonForm<T> = unknown extends T ? T : T extends Uint8Array ? Buffer : T extends void ? null : JsonValue<T>;

type Json = string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };

/** JSON leaves out a property with such a value, and has `null` for such an item of an array. */
type Omitted = undefined | symbol | ((...values: never[]) => unknown);

// Without the first test, the compiler would expand a recursive JSON type forever.
type JsonValue<T> = T extends Json ? T : T extends { toJSON(): infer Converted } ? JsonShape<Converted> : JsonShape<T>;

type JsonShape<T> = T extends Json | undefined
  ? T
  : T extends bigint
    ? number | bigint
    : T extends Omitted
      ? undefined
      : T extends readonly unknown[]
        ? { [Index in keyof T]: JsonItem<JsonValue<T[Index]>> }
        : T extends object
          ? { [Key in keyof T as JsonKey<Key, T[Key]>]: JsonValue<T[Key]> }
          : T;

type JsonKey<Key, Value> = Key extends symbol ? never : unknown extends Value ? Key : [Value] extends [Omitted] ? never : Key;

type JsonItem<T> = T extends undefined ? null : T;

/** JSON text, binary data, or no payload. */
export type StoredPayload = string | Buffer | null;

const MAX_PAYLOAD_BYTES = 16 << 20;

export function encodePayload(payload: unknown): StoredPayload {
  if (payload == null) return null;
  const stored = types.isUint8Array(payload) ? Buffer.from(payload) : toJson("payload", payload);
  validate.limit("payload", Buffer.byteLength(stored), MAX_PAYLOAD_BYTES);
  return stored;
}

export function toJson(field: string, value: unknown): string {
  try {
    return stringify(value);
  } catch (cause) {
    throw new TypeError(`${field}: cannot be serialised to JSON: ${messageOf(cause)}; convert the value first`, { cause });
  }
}

/** Returns what a handler receives: the parsed JSON, or a `Buffer` if the payload is not JSON. */
export function decodePayload(stored: StoredPayload): unknown {
  // SQLite accepts any text.
  return typeof stored === "string" ? attempt(() => parse(stored), () => Buffer.from(stored)) : stored;
}
