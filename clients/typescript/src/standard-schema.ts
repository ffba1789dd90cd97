// Validates payloads with any library that implements Standard Schema (https://standardschema.dev).

import { andThen, type MaybePromise } from "./maybe-promise.js";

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

export function checkSchema(schema: StandardSchema): void {
  if (typeof schema?.["~standard"]?.validate === "function") return;
  throw new TypeError("schema: must be a Standard Schema validator, such as one of Zod or Valibot; or omit it");
}

export function parseWith<Output>(schema: StandardSchema<unknown, Output>, payload: unknown): MaybePromise<Output> {
  return andThen(schema["~standard"].validate(payload), (result) => {
    if (!result.issues) return result.value;
    const descriptions = Array.from(result.issues, describe);
    const omitted = descriptions.splice(MAX_ISSUES).length;
    throw new TypeError(descriptions.join("; ") + (omitted > 0 ? `; and ${omitted} more` : ""));
  });
}

function describe({ message, path = [] }: Issue): string {
  const keys = Array.from(path, (segment) => String(typeof segment === "object" ? segment.key : segment));
  return `${["payload", ...keys].join(".")}: ${message.replace(RECEIVED_VALUE, "")}`;
}
