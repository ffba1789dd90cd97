// JSON that keeps integers exact. Node 20 can neither write nor read a raw number, so such numbers pass through
// JSON.stringify and JSON.parse as strings with a random prefix.

import { randomUUID } from "node:crypto";

import { typeName } from "./validate.js";

/** Like `JSON.stringify`, but writes a bigint as an integer, and throws instead of writing `null` or `{}`. */
export function stringify(payload: unknown): string {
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
    }
    return value;
  }) as string | undefined;
  if (text === undefined) throw new TypeError(`it is of type ${typeName(payload)}`);
  return text.replace(new RegExp(`"${prefix}([^"]*)"`, "g"), "$1");
}

/** Like `JSON.parse`, but returns a bigint for an integer that a number cannot hold exactly. */
export function parse(text: string): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const prefix = randomUUID();
  let inString = false;
  const marked = text.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') inString = !inString;
    const isBig = !inString && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
    return isBig ? `"${prefix}${token}"` : token;
  });
  // A reviver would be recursive, so one deeply nested payload could fail a whole response.
  const root: Record<string, unknown> = { value: JSON.parse(marked) };
  const pending = [root];
  for (let parent; (parent = pending.pop()); ) {
    for (const [key, value] of Object.entries(parent)) {
      if (typeof value === "string" && value.startsWith(prefix)) parent[key] = BigInt(value.slice(prefix.length));
      else if (typeof value === "object" && value) pending.push(value as Record<string, unknown>);
    }
  }
  return root.value;
}
