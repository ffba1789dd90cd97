// JSON that keeps integers exact. Such numbers pass through JSON.stringify and JSON.parse as strings with a random
// prefix. JSON.rawJSON is slower for payloads with many of them, and a reviver is slower for all large payloads.

import { randomUUID } from "node:crypto";
import { types } from "node:util";

import { typeName } from "./validate.js";

/** `isPlain` stops at this depth, which also ends a cycle. */
const MAX_PLAIN_DEPTH = 64;

/** Matches escapes and quotes, which tell where strings are, and integers that may be outside the safe range. */
const LONG_INTEGER_OR_QUOTE = /\\.|"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;

/** Matches all JSON that has such an integer. It must not match a job's token, because every response has one. */
const LONG_NUMBER_AT_START_OF_VALUE = /(?:^|[:,[])\s*-?\d{16}/;

/** JSON cannot represent a value. The message names only its type. */
export class UnsupportedValue extends TypeError {}

/** Like `JSON.stringify`, but writes a bigint as an integer, and throws for values that would lose their content. */
export function stringify(payload: unknown): string {
  // A replacer makes JSON.stringify several times slower.
  if (isPlain(payload, 0)) return JSON.stringify(payload);
  const prefix = randomUUID();
  const text = JSON.stringify(payload, function (this: Record<string, unknown>, key, converted: unknown) {
    const original = this[key];
    const value = types.isNumberObject(converted) ? Number(converted) : converted;
    if (typeof original === "bigint") return `${prefix}${original}`;
    if (typeof value === "bigint") return `${prefix}${value}`;
    if (value === null && types.isDate(original)) throw new UnsupportedValue("it contains an invalid Date");
    if (typeof value === "object" && value !== null) checkObject(value);
    if (typeof value !== "number") return value;
    if (!Number.isFinite(value)) throw new UnsupportedValue("it contains NaN or an infinite number");
    if (Object.is(value, -0)) return `${prefix}-0.0`;
    // The exponent keeps a worker from reading this number as a bigint.
    return Math.abs(value) > Number.MAX_SAFE_INTEGER ? `${prefix}${value.toExponential()}` : value;
  }) as string | undefined;
  if (text === undefined) throw new UnsupportedValue(`it is of type ${typeName(payload)}`);
  return text.replace(new RegExp(`"${prefix}([^"]*)"`, "g"), "$1");
}

/** Returns whether the replacer of `stringify` would neither change nor reject any part of the value. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return true;
  if (typeof value === "number") return Math.abs(value) <= Number.MAX_SAFE_INTEGER && !Object.is(value, -0);
  if (typeof value !== "object" || depth === MAX_PLAIN_DEPTH) return value === undefined && depth > 0;
  const prototype: unknown = Object.getPrototypeOf(value);
  if ("toJSON" in value) return prototype === Date.prototype && !Number.isNaN(Number(value));
  if (Array.isArray(value)) return value.every((item) => isPlain(item, depth + 1));
  for (const key in value) if (!isPlain(value[key as keyof object], depth + 1)) return false;
  return prototype === Object.prototype;
}

function checkObject(value: object): void {
  const type = typeName(value);
  if (type === "Array" || type === "String" || type === "Boolean") return;
  if (type !== "Object") throw new UnsupportedValue(`it contains a value of type ${type}`);
  if (isPlainObject(value) || Object.keys(value).length > 0 || !hasMembers(value)) return;
  throw new UnsupportedValue(`it contains an instance of ${value.constructor?.name} without enumerable properties`);
}

/** An instance without any property, getter or method has no content to lose, like one whose optional fields are all absent. */
function hasMembers(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  return prototype !== null && (Reflect.ownKeys(value).some((key) => key !== "constructor") || hasMembers(prototype));
}

/** Returns false for an instance of a class. It also accepts the objects of another realm, such as Jest's sandbox. */
export function isPlainObject(value: object): boolean {
  return Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null;
}

/** Like `JSON.parse`, but returns a bigint for an integer that a number cannot hold exactly. */
export function parse(text: string): unknown {
  if (!LONG_NUMBER_AT_START_OF_VALUE.test(text)) return JSON.parse(text);
  const prefix = randomUUID();
  let [inString, remaining] = [false, 0];
  const marked = text.replace(LONG_INTEGER_OR_QUOTE, (token) => {
    if (token === '"') inString = !inString;
    if (inString || !/^-?\d/.test(token) || Number.isSafeInteger(Number(token))) return token;
    remaining++;
    return `"${prefix}${token}"`;
  });
  // A reviver would be recursive, so one deeply nested payload could fail a whole response.
  const root: Record<string, unknown> = { value: JSON.parse(marked) };
  const pending = [root];
  for (let parent; remaining > 0 && (parent = pending.pop()); ) {
    for (const key of Array.isArray(parent) ? parent.keys() : Object.keys(parent)) {
      const value = parent[key];
      if (typeof value === "object" && value) pending.push(value as Record<string, unknown>);
      if (typeof value !== "string" || !value.startsWith(prefix)) continue;
      parent[key] = BigInt(value.slice(prefix.length));
      remaining--;
    }
  }
  return root.value;
}

/** Returns an empty object for any text that is not a JSON object. */
export function parseObject(text: string): Record<string, unknown> {
  try {
    return text.trimStart().startsWith("{") ? (JSON.parse(text) as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}
