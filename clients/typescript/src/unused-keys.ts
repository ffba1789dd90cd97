// Removes the keys that a schema drops from a payload, so that they are not stored. Storing the schema's output instead
// would run each transform twice. A transform can rename or wrap a key, so only a trial shows whether it is unused.

import { isDeepStrictEqual, types } from "node:util";

import { isPlainObject, parse, stringify } from "./json.js";
import { andThen, attempt, type MaybePromise } from "./maybe-promise.js";

/** Each trial validates the whole payload, inside the application's transaction. */
const MAX_TRIALS = 200;

type Fields = Record<string, unknown>;

/** Returns the JSON without the keys that have no effect on `output`, which `validate` has returned for it. */
export function withoutUnusedKeys(json: string, output: unknown, validate: (input: unknown) => unknown): MaybePromise<string> {
  let trials = 0;
  const remove = (current: string, paths: string[]): MaybePromise<string> => {
    if (paths.length === 0 || ++trials > MAX_TRIALS) return current;
    const [input, removed] = [parse(current), new Set(paths)];
    for (const { path, parent, key } of missingKeys(input, output)) if (removed.has(path)) delete parent[key];
    const smaller = stringify(input);
    const compare = () => andThen(validate(input), (other) => isDeepStrictEqual(contents(other), contents(output)));
    return andThen(attempt(compare, () => false), (isUnchanged) => {
      if (isUnchanged || paths.length === 1) return isUnchanged ? smaller : current;
      const half = Math.ceil(paths.length / 2);
      return andThen(remove(current, paths.slice(0, half)), (rest) => remove(rest, paths.slice(half)));
    });
  };
  return remove(json, [...new Set(Array.from(missingKeys(parse(json), output), ({ path }) => path))]);
}

/** Yields the input's keys that the output lacks, outermost first. All items of an array share a path. */
function* missingKeys(input: unknown, output: unknown) {
  const pending: [input: unknown, output: unknown, path: string][] = [[input, output, ""]];
  for (const [parent, counterpart, parentPath] of pending) {
    if (typeof parent !== "object" || parent === null) continue;
    for (const [key, value] of Object.entries(parent)) {
      const path = parentPath + (Array.isArray(parent) ? "[]" : JSON.stringify(key));
      const isKept = Object.hasOwn(Object(counterpart) as Fields, key);
      if (!isKept && !Array.isArray(parent)) yield { path, parent: parent as Fields, key };
      pending.push([value, isKept ? (counterpart as Fields)[key] : undefined, path]);
    }
  }
}

/** Prepares a value for a comparison. Private fields cannot be compared, so an instance without `toJSON` equals nothing. */
function contents(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if ("toJSON" in value && typeof value.toJSON === "function") return [value, (value.toJSON as () => unknown)()];
  if (Array.isArray(value) || types.isMap(value) || types.isSet(value)) return Array.from<unknown>(value).map(contents);
  return isPlainObject(value) ? contents(Object.entries(value)) : Symbol();
}
