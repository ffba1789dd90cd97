// Passes the OpenTelemetry context from the code that enqueues a job to the job's handler.
//
// The global propagator is not used, because the relay reads only W3C headers, and baggage must not be stored with a job.

import * as api from "@opentelemetry/api";

import { Snooze } from "./errors.js";
import { isError } from "./failure.js";
import type { Job } from "./job.js";
import { tracing } from "./tracing.js";

const TRACEPARENT = /^(?!ff)([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

/**
 * Enables tracing for all producers and workers of this process. Further calls have no effect.
 *
 * Events and jobs get the active context, unless they have a `traceparent` header. Each handler runs in a consumer span
 * of the global tracer provider, as a child of its job's context.
 */
export function instrument(): void {
  tracing.hooks = { contextHeaders, inJobSpan };
}

function contextHeaders(): Record<string, string> {
  const span = api.trace.getSpanContext(api.context.active());
  if (!span || !api.isSpanContextValid(span)) return {};
  const flags = (span.traceFlags & 0xff).toString(16).padStart(2, "0");
  const tracestate = span.traceState?.serialize();
  return { traceparent: `00-${span.traceId}-${span.spanId}-${flags}`.toLowerCase(), ...(tracestate && { tracestate }) };
}

/** Starts from the root context, which keeps a job without a valid header out of the worker's own trace. */
function parentOf({ headers }: Job): api.Context {
  const header = (name: string) => Object.entries(headers).find(([given]) => given.toLowerCase() === name)?.[1];
  const [, version, traceId = "", spanId = "", flags = "", rest] = TRACEPARENT.exec(header("traceparent")?.trim() ?? "") ?? [];
  const span = { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true };
  // Only later versions may have further fields.
  if (!api.isSpanContextValid(span) || (version === "00" && rest)) return api.ROOT_CONTEXT;
  return api.trace.setSpanContext(api.ROOT_CONTEXT, { ...span, traceState: api.createTraceState(header("tracestate")) });
}

function inJobSpan<T>(job: Job, run: () => Promise<T>, isCancelled: () => boolean): Promise<T> {
  const attributes = {
    "messaging.system": "outbox",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": job.queue,
    "messaging.message.id": job.id,
    "outbox.event.type": job.eventType,
    "outbox.attempt": job.attempt,
  };
  const [tracer, options] = [api.trace.getTracer("outbox-client"), { kind: api.SpanKind.CONSUMER, attributes }];
  return tracer.startActiveSpan(`process ${job.queue}`, options, parentOf(job), async (span) => {
    let errorType: string | undefined;
    try {
      return await run();
    } catch (error) {
      // The message and the stack may contain the payload.
      if (!(error instanceof Snooze)) errorType = (isError(error) && error.constructor.name) || "_OTHER";
      throw error;
    } finally {
      if (isCancelled()) errorType = "cancelled";
      if (errorType) span.setAttribute("error.type", errorType).setStatus({ code: api.SpanStatusCode.ERROR });
      span.end();
    }
  });
}
