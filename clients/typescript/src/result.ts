// Converts a job's result to the receipt that is stored with the job, and back.

import { parse, stringify, UnsupportedValue } from "./json.js";
import { attempt } from "./maybe-promise.js";

const MAX_RESULT_BYTES = 65_536;

/** The stores begin a receipt with the same text if a result is too large. */
const NOT_STORED = "result not stored: ";

/** A result that cannot be stored does not fail the job, because its work is done. The receipt then has the cause. */
export function encodeResult(result: unknown, onNotStored?: (cause: string) => void): string | null {
  if (result == null) return null;
  let cause: string;
  try {
    const json = stringify(result);
    const size = Buffer.byteLength(json);
    if (size <= MAX_RESULT_BYTES) return json;
    cause = `it has ${size} bytes, but at most ${MAX_RESULT_BYTES} are allowed`;
  } catch (error) {
    // The message of any other error may contain the result.
    cause = error instanceof UnsupportedValue ? error.message : "it contains a cycle, or a toJSON method or getter that throws";
  }
  onNotStored?.(cause);
  return NOT_STORED + cause;
}

/** Adds the property `result`. If that was not stored, only reading it throws, so the job can still be copied or logged. */
export function withResult<T extends object>(job: T, receipt: string | null): T & { result: unknown } {
  // Other workers can store plain text.
  if (!receipt?.startsWith(NOT_STORED)) return { ...job, result: attempt(() => parse(receipt ?? "null"), () => receipt) };
  const get = () => {
    throw new Error(`${receipt}; return a small JSON value from the handler, such as the id of a row`);
  };
  return Object.defineProperty(job, "result", { get }) as T & { result: unknown };
}
