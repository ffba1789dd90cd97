// The hooks that `instrument` of outbox-client/opentelemetry sets. Until then, nothing imports OpenTelemetry.

import type { Job } from "./job.js";
import * as validate from "./validate.js";

interface Tracing {
  /** Returns the headers of the active trace context, with `traceparent` first. */
  contextHeaders(): Record<string, string>;
  inJobSpan<T>(job: Job, run: () => Promise<T>, isCancelled: () => boolean): Promise<T>;
}

const TRACING = Symbol.for("outbox-client.tracing");

/** Both builds of the package share the hooks. */
const shared = globalThis as { [TRACING]?: Tracing };

export function setTracing(tracing: Tracing): void {
  shared[TRACING] = tracing;
}

export function inJobSpan<T>(job: Job, run: () => Promise<T>, isCancelled: () => boolean): Promise<T> {
  return shared[TRACING]?.inJobSpan(job, run, isCancelled) ?? run();
}

/** Encodes the headers with as much of the active context as the limits allow, so that tracing never fails an enqueue. */
export function encodeWithContext(headers: Readonly<Record<string, string>>): string | null {
  let encoded = validate.headers(headers);
  const has = (name: string) => Object.keys(headers).some((given) => given.toLowerCase() === name);
  if (!shared[TRACING] || has("traceparent")) return encoded;
  for (const [name, value] of Object.entries(shared[TRACING].contextHeaders())) {
    if (!has(name)) headers = { ...headers, [name]: value };
    try {
      encoded = validate.headers(headers);
    } catch {
      break;
    }
  }
  return encoded;
}
