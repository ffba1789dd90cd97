// Removes the keys that a schema drops from a payload, so that they are not stored. Storing the schema's output instead
// would run each transform twice. A key that the output lacks may still be used by a transform, a default or a refinement,
// perhaps only on another day, so a key is removed only if the validator does not read it.

import { types } from "node:util";

import { isPlainObject, parse, stringify } from "./json.js";
import { andThen, attempt, type MaybePromise } from "./maybe-promise.js";

type Fields = Record<PropertyKey, unknown>;

/** The keys that the validator has read from each object of the payload. */
type Reads = Map<Fields, Set<PropertyKey>>;

/** Returns the JSON without the keys that `validate` ignores. It has returned `output` for that JSON. */
export function withoutUnusedKeys(json: string, output: unknown, validate: (input: unknown) => unknown): MaybePromise<string> {
  const [payload, reads] = [parse(json), new Map() as Reads];
  if (hasAllKeys(output, payload)) return json;
  const isTracked = attempt(() => andThen(validate(trackedCopy(payload, reads)), readAll), () => false);
  return andThen(isTracked, (hasAllReads) => {
    if (!hasAllReads) return json;
    for (const [object, keys] of reads) for (const key of Object.keys(object)) if (!keys.has(key)) delete object[key];
    return stringify(payload);
  });
}

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null;

function hasAllKeys(output: unknown, input: unknown): boolean {
  if (!isObject(input)) return true;
  return isObject(output) && Object.keys(input).every((key) => Object.hasOwn(output, key) && hasAllKeys(output[key], input[key]));
}

/** An object enters `reads` at its first read, so one that the schema accepts unseen, as `z.any()` does, stays whole. */
function trackedCopy(value: unknown, reads: Reads): unknown {
  if (!isObject(value)) return value;
  if (Array.isArray(value)) return value.map((item) => trackedCopy(item, reads));
  const note = <T>(key: PropertyKey, result: T): T => {
    // Validators look for `then` in any value, to find promises.
    if (key !== "then" || key in value) reads.set(value, (reads.get(value) ?? new Set()).add(key));
    return result;
  };
  return new Proxy(Object.fromEntries(Object.entries(value).map(([key, item]) => [key, trackedCopy(item, reads)])), {
    get: (copy, key) => note<unknown>(key, Reflect.get(copy, key)),
    has: (copy, key) => note(key, key in copy),
    getOwnPropertyDescriptor: (copy, key) => note(key, Reflect.getOwnPropertyDescriptor(copy, key)),
    ownKeys: (copy) => Reflect.ownKeys(copy).map((key) => note(key, key)),
  });
}

/** Reads the output, which may contain parts of the input. Returns false if a private field or a closure could hide one. */
function readAll(value: unknown): boolean {
  if (!isObject(value)) return typeof value !== "function";
  if (Array.isArray(value) || types.isMap(value) || types.isSet(value)) return Array.from<unknown>(value).every(readAll);
  if (isPlainObject(value)) return Object.values(value).every(readAll);
  Object.values(value).forEach(readAll);
  return typeof value.toJSON === "function" && readAll((value.toJSON as () => unknown)());
}
