// A Node.js worker that logs only warnings and errors. Its input and output are the same as those of worker.py.
//
// Usage: node worker.mjs DATABASE_URL CONCURRENCY WARM_UP_JOBS LAST_JOB (outbox [ENGINE] | graphile-worker)
import { createInterface } from "node:readline";

const url = process.argv[2];
const [concurrency, warmUpJobs, lastJob] = process.argv.slice(3, 6).map(Number);
const [product, engine] = process.argv.slice(6);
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
}

function log(level, message) {
  if (level !== "info" && level !== "debug") console.error(message);
}

async function runOutbox() {
  const { defineJob, Worker } = await import("outbox-client");
  const worker = new Worker({ database: url, engine, concurrency, onLog: log });
  worker.handle(defineJob({ queue: "bench", type: "record" }), (job) => record(job.payload));
  await worker.run();
}

async function runGraphileWorker() {
  const { Logger, run } = await import("graphile-worker");
  const runner = await run({ connectionString: url, concurrency, logger: new Logger(() => log), taskList: { record } });
  await runner.promise;
}

await { outbox: runOutbox, "graphile-worker": runGraphileWorker }[product]();
