// The TypeScript worker of clients/tests/test_tracing.py. Its arguments are the relay's URL, its token and the collector.

import { argv } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { BatchSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import Database from "better-sqlite3";
import { defineJob, enqueueJob, Permanent, Snooze, Worker } from "outbox-client";
import { instrument } from "outbox-client/opentelemetry";

const [url, token, collector] = argv.slice(2);
const exporter = new OTLPTraceExporter({ url: `${collector}/v1/traces` });
// Spans are exported only at exit.
const processor = new BatchSpanProcessor({ exporter, scheduledDelayMillis: 3_600_000 });
const provider = new TracerProvider({ spanProcessors: [processor] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
instrument();

const db = new Database("outbox.db", { timeout: 30_000 });
const worker = new Worker({ url, token, queue: "mail", concurrency: 4 });
worker.handler("plain", () => undefined);
worker.handler("chain", async (job) => {
  await sleep(10);
  enqueueJob(db, "next", "plain", job.id, { headers: job.payload });
});
worker.handler("fail", () => Promise.reject(new Permanent("s3cret")));
worker.handler("snooze", () => Promise.reject(new Snooze(3600, "s3cret")));
worker.handle(defineJob({ queue: "mail", type: "slow", timeout: 0.2 }), async (job) => {
  while (!job.cancelled) await sleep(10);
});
await trace.getTracer("test").startActiveSpan("worker", () => worker.run());
await provider.shutdown();
