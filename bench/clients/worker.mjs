// A Node.js worker that logs only warnings and errors. Its input and output are the same as those of worker.py.
//
// Usage: node worker.mjs DATABASE_URL CONCURRENCY WARM_UP_JOBS LAST_JOB JOB_MS (outbox [ENGINE] | graphile-worker [LOCAL_QUEUE_SIZE])
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const url = process.argv[2];
const [concurrency, warmUpJobs, lastJob, jobMs] = process.argv.slice(3, 7).map(Number);
const [product, ...productArguments] = process.argv.slice(7);
const starts = {};
let calls = 0;

const input = createInterface(process.stdin)[Symbol.asyncIterator]();
const resumed = input.next();
input.next().then(({ done }) => done || console.log(JSON.stringify(starts)));

async function record(n) {
  const call = calls++;
  if (call === warmUpJobs) console.log("waiting");
  if (call >= warmUpJobs) await resumed;
  starts[n] = Number(process.hrtime.bigint()) / 1e9;
  if (n === lastJob) console.log("last");
  if (jobMs > 0) await sleep(jobMs);
}

function log(level, message) {
  if (level !== "info" && level !== "debug") console.error(message);
}

async function runOutbox(engine) {
  const { defineJob, Worker } = await import("outbox-client");
  const worker = new Worker({ database: url, engine, concurrency, onLog: log });
  worker.handle(defineJob({ queue: "bench", type: "record" }), (job) => record(job.payload));
  await worker.run();
}

async function runGraphileWorker(localQueueSize) {
  const { Logger, run } = await import("graphile-worker");
  const preset = localQueueSize && { worker: { localQueue: { size: Number(localQueueSize) }, completeJobBatchDelay: 0 } };
  const logger = new Logger(() => log);
  const runner = await run({ connectionString: url, concurrency, logger, preset, taskList: { record } });
  await runner.promise;
}

await { outbox: runOutbox, "graphile-worker": runGraphileWorker }[product](...productArguments);
