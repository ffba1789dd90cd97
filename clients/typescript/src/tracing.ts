// The hooks that `instrument` of outbox-client/opentelemetry sets. Until then, nothing imports OpenTelemetry.

import type { Job } from "./job.js";
import { shared } from "./shared.js";
import * as validate from "./validate.js";

interface Tracing {
  /** Returns the headers of the active trace context, with `traceparent` first. */
  contextHeaders(): Record<string, string>;
  inJobSpan<T>(job: Job, run: () => Promise<T>, isCancelled: () => boolean): Promise<T>;
}

/** Both builds of the package share the hooks. */
export const tracing = shared<{ hooks?: Tracing }>("tracingHooks", {});

/** Encodes the headers with as much of the active context as the limits allow, so that tracing never fails an enqueue. */
export function encodeWithContext(headers: Readonly<Record<string, string>>): string | null {
  let encoded = validate.headers(headers);
  const has = (name: string) => Object.keys(headers).some((given) => given.toLowerCase() === name);
  if (!tracing.hooks || has("traceparent")) return encoded;
  for (const [name, value] of Object.entries(tracing.hooks.contextHeaders())) {
    if (!has(name)) headers = { ...headers, [name]: value };
    try {
      encoded = validate.headers(headers);
    } catch {
      break;
    }
  }
  return encoded;
}
