// A Node.js worker that logs only warnings and errors. Its output is the same as that of worker.py.
//
// Usage: node worker.mjs outbox|graphile-worker DATABASE_URL CONCURRENCY JOBS
const [product, url] = process.argv.slice(2, 4);
const [concurrency, jobs] = process.argv.slice(4, 6).map(Number);
const starts = new Map();

async function record(n) {
  starts.set(n, Number(process.hrtime.bigint()) / 1e9);
  if (starts.size === 1) console.log("started");
  if (starts.size === jobs) console.log(JSON.stringify(Array.from({ length: jobs }, (_, job) => starts.get(job))));
}

function log(level, message) {
  if (level !== "info" && level !== "debug") console.error(message);
}

async function runOutbox() {
  const { defineJob, Worker } = await import("outbox-client");
  const worker = new Worker({ database: url, concurrency, onLog: log });
  worker.handle(defineJob({ queue: "bench", type: "record" }), (job) => record(job.payload));
  await worker.run();
}

async function runGraphileWorker() {
  const { Logger, run } = await import("graphile-worker");
  const runner = await run({ connectionString: url, concurrency, logger: new Logger(() => log), taskList: { record } });
  await runner.promise;
}

await { outbox: runOutbox, "graphile-worker": runGraphileWorker }[product]();
