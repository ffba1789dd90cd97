// Checks arguments before any SQL is sent, so that an error leaves the caller's transaction usable.

export const DAY = 24 * 60 * 60;

export function limit(field: string, actual: number, maximum: number, unit = "bytes"): void {
  if (actual > maximum) throw new RangeError(`${field}: ${actual} ${unit}, at most ${maximum} are allowed`);
}

export function text(field: string, value: unknown, maxBytes: number, { empty = false, lines = false } = {}): string {
  if (typeof value !== "string") throw new TypeError(`${field}: must be a string, not ${typeName(value)}`);
  if (!value.isWellFormed()) throw new RangeError(`${field}: must not contain an unpaired surrogate`);
  limit(field, Buffer.byteLength(value), maxBytes);
  if (value === "" && !empty) throw new RangeError(`${field}: must not be empty`);
  if (value.includes("\0") || (!lines && /[\r\n]/.test(value))) {
    throw new RangeError(`${field}: must not contain ${lines ? "NUL" : "NUL, CR or LF"}`);
  }
  return value;
}

export function optionalText(field: string, value: unknown, maxBytes: number): string | null {
  return value == null ? null : text(field, value, maxBytes);
}

export const MAX_ID_BYTES = 1024;

export type Id = string | number | bigint;

/** Converts an integer to text. A number that may have been rounded could be the id of something else. */
export function id(field: string, value: unknown, { lines = false, maxBytes = MAX_ID_BYTES } = {}): string {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) return text(field, String(value), maxBytes);
  if (typeof value === "string") return text(field, value, maxBytes, { lines });
  const actual = typeof value === "number" ? "a fraction or an imprecise number" : typeName(value);
  throw new TypeError(`${field}: must be a string or an integer, not ${actual}`);
}

export function jobId(value: unknown): string {
  const given = text("id", value, 1024);
  if (/^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i.test(given)) return given;
  throw new RangeError("id: is not a UUID; pass the id that enqueue returned");
}

export function maxRetries(value: unknown): number {
  return integer("maxRetries", value, 0, 2 ** 31 - 1);
}

export function priority(value: unknown): number {
  return integer("priority", value, -32768, 32767);
}

export function integer(field: string, value: unknown, minimum: number, maximum: number): number {
  if (!Number.isInteger(value)) throw new TypeError(`${field}: must be an integer`);
  return inRange(field, value as number, minimum, maximum, "");
}

export function seconds(field: string, value: unknown, minimum: number, maximum: number): number {
  if (typeof value !== "number") throw new TypeError(`${field}: must be a number of seconds, not ${typeName(value)}`);
  return inRange(field, value, minimum, maximum, " seconds");
}

/** Rejects unknown options, because a misspelled one such as `idempotency_key` would silently have no effect. */
export function options(value: unknown, names: readonly string[]): void {
  const unknown = Object.keys(plainObject("options", value)).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new TypeError(`options: ${unknown} is unknown; use one of ${names.join(", ")}`);
}

export function headers(value: unknown): string | null {
  const entries = Object.entries(plainObject("headers", value));
  limit("headers", entries.length, 64, "headers");
  for (const [name, item] of entries) {
    const label = `header name: ${JSON.stringify(text("header name", name, 255))}`;
    if (!/^[A-Za-z0-9!#$%&'*+.^_`|~-]+$/.test(name)) {
      throw new RangeError(`${label} must consist of ASCII letters, digits and !#$%&'*+-.^_\`|~`);
    }
    if (/^outbox-/i.test(name)) throw new RangeError(`${label}: the prefix outbox- is reserved for the relay`);
    text("header value", item, 4096, { empty: true });
  }
  return entries.length > 0 ? JSON.stringify(Object.fromEntries(entries)) : null;
}

/** Returns the name of a built-in type, such as `Object`, `Map` or `Null`. */
export function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

export function plainObject(field: string, value: unknown): object {
  if (typeName(value) !== "Object") throw new TypeError(`${field}: must be a plain object, not ${typeName(value)}`);
  return value as object;
}

function inRange(field: string, value: number, minimum: number, maximum: number, unit: string): number {
  if (value >= minimum && value <= maximum) return value;
  throw new RangeError(`${field}: is ${value}, must be from ${minimum} to ${maximum}${unit}`);
}
