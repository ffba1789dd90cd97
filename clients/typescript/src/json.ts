// JSON that keeps integers exact. Node 20 can neither write nor read a raw number, so such numbers pass through
// JSON.stringify and JSON.parse as strings with a random prefix.

import { randomUUID } from "node:crypto";

import { typeName } from "./validate.js";

const JSON_TYPES = new Set(["Object", "Array", "String", "Number", "Boolean", "Null"]);

/** Matches escapes and quotes, which tell where strings are, and integers that may be outside the safe range. */
const LONG_INTEGER_OR_QUOTE = /\\.|"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;

/** Matches all JSON that has such an integer. It must not match a job's token, because every response has one. */
const LONG_NUMBER_AT_START_OF_VALUE = /(?:^|[:,[])\s*-?\d{16}/;

/**
 * Like `JSON.stringify`, but writes a bigint as an integer, and throws for values such as NaN or a `Map`. `onLoss`
 * receives a description of each other value that is dropped or loses its content.
 */
export function stringify(payload: unknown, onLoss?: (description: string) => void): string {
  const prefix = randomUUID();
  const text = JSON.stringify(payload, function (this: Record<string, unknown>, key, value: unknown) {
    const original = this[key];
    if (typeof original === "bigint") return `${prefix}${original}`;
    if (typeof value === "bigint") return `${prefix}${value}`;
    if (original instanceof Date && value === null) throw new TypeError("it contains an invalid Date");
    if (typeof value === "number") {
      if (!Number.isFinite(value)) throw new TypeError(`it contains ${value}`);
      if (Object.is(value, -0)) return `${prefix}-0.0`;
      // The exponent keeps a worker from reading this number as a bigint.
      if (Math.abs(value) > Number.MAX_SAFE_INTEGER) return `${prefix}${value.toExponential()}`;
    } else if (typeof value === "object" && /^(Map|Set|Promise|ArrayBuffer)$/.test(typeName(value))) {
      throw new TypeError(`it contains a value of type ${typeName(value)}`);
    } else if (value === undefined) {
      if (Array.isArray(this)) onLoss?.("undefined in an array");
    } else if (typeof value !== "string" && !JSON_TYPES.has(typeName(value))) {
      onLoss?.(`a value of type ${typeName(value)}`);
    } else if (Buffer.isBuffer(original)) {
      onLoss?.("a nested Buffer");
    }
    return value;
  }) as string | undefined;
  if (text === undefined) throw new TypeError(`it is of type ${typeName(payload)}`);
  return text.replace(new RegExp(`"${prefix}([^"]*)"`, "g"), "$1");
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
