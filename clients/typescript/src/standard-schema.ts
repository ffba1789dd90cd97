// Validates payloads with any library that implements Standard Schema (https://standardschema.dev).

import { isDeepStrictEqual } from "node:util";

import { andThen, attempt, isPromise, type MaybePromise } from "./maybe-promise.js";
import { decodePayload, encodePayload, type StoredPayload } from "./payload.js";
import { withoutUnusedKeys } from "./unused-keys.js";

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Result<Output> = { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => MaybePromise<Result<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

const MAX_ISSUES = 5;

/** Valibot and ArkType end their messages with the rejected value, which must not reach logs or stored errors. */
const RECEIVED_VALUE = /(?:[,:]| but)? received .*| \(was .*/is;

const JSON_FORM_HINT =
  "; the schema validated the payload's JSON form, in which a Date is a string, a small bigint is a number, and " +
  "undefined is null or missing; make the schema accept that form, as z.coerce.date() does";

/** The schema has rejected a payload. */
class InvalidPayload extends TypeError {}

export function checkSchema(schema: StandardSchema): void {
  if (typeof schema?.["~standard"]?.validate === "function") return;
  throw new TypeError("schema: must be a Standard Schema validator, such as one of Zod or Valibot; or omit it");
}

export function parseWith<Output>(schema: StandardSchema<unknown, Output>, payload: unknown): MaybePromise<Output> {
  return andThen(schema["~standard"].validate(payload), (result) => {
    if (!result.issues) return result.value;
    const descriptions = Array.from(result.issues, describe);
    const omitted = descriptions.splice(MAX_ISSUES).length;
    throw new InvalidPayload(descriptions.join("; ") + (omitted > 0 ? `; and ${omitted} more` : ""));
  });
}

/** Validates a new payload in the form that its handler will receive, and encodes it without the keys that `parse` drops. */
export function encodeWith(parse: (payload: unknown) => unknown, payload: unknown): MaybePromise<StoredPayload> {
  const stored = encodePayload(payload);
  const addHint = (error: unknown): never => {
    const needsHint = error instanceof InvalidPayload && !isDeepStrictEqual(decodePayload(stored), payload);
    throw needsHint ? new TypeError(error.message + JSON_FORM_HINT) : error;
  };
  const parsed = attempt(() => parse(decodePayload(stored)), addHint);
  // If a transform throws, Zod returns a promise even for a synchronous schema.
  const validate = isPromise(parsed) ? parse : (input: unknown) => requireSync(parse(input));
  return andThen<unknown, StoredPayload>(parsed, (output) =>
    typeof stored === "string" ? withoutUnusedKeys(stored, output, validate) : stored,
  );
}

export function requireSync<T>(validated: MaybePromise<T>): T {
  if (!isPromise(validated)) return validated;
  validated.then(undefined, () => undefined);
  throw new TypeError("schema: is async, so it would end after a better-sqlite3 transaction; use a synchronous one");
}

function describe({ message, path = [] }: Issue): string {
  const keys = Array.from(path, (segment) => String(typeof segment === "object" ? segment.key : segment));
  return `${["payload", ...keys].join(".")}: ${message.replace(RECEIVED_VALUE, "")}`;
}
