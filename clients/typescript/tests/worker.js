// The worker that the tests in clients/tests start. worker.py there has the same handlers.

import console from "node:console";
import { existsSync, writeSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { enqueueJob, Permanent, Snooze, Worker } from "outbox-client";

const settings = JSON.parse(process.argv[2]);
const worker = new Worker(settings.url, settings.queue, settings.options);
const say = (text) => writeSync(1, `${text}\n`);

function block(job, isCancelled = () => job.cancelled) {
  say(`started ${job.id}`);
  while (!existsSync(job.id)) {
    if (isCancelled()) return say(`cancelled ${job.id}`);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
  }
}

async function copy(job) {
  const { connect } = await import("./database.js");
  const { conn, query, close } = await connect(settings.database.url);
  const { schema } = settings.database;
  try {
    await query("BEGIN");
    await enqueueJob(conn, "copies", "copy", job.payload, { schema });
    await job.ack(conn, { schema });
    if (job.eventType !== "copy_without_commit") await query("COMMIT");
  } finally {
    await close();
  }
  if (job.eventType === "copy_and_block") block(job);
}

worker
  .handler("show", (job) => {
    const fields = [job.queue, job.eventType, job.aggregateType, job.aggregateId, job.headers.tenant];
    say([...fields, job.attempt, job.maxAttempts, job.lostCount].join(" "));
    say(`created ${job.createdAt.getTime() / 1000}`);
  })
  .handler("succeed", async () => {})
  .handler("fail", () => {
    throw new Error(`broken \0 \ud800 ${"é".repeat(2_000_000)}`);
  })
  .handler("permanent", () => Promise.reject(new Permanent("no such user")))
  .handler("snooze", () => {
    throw new Snooze(3600, "the mail server is down");
  })
  .handler("generator", function* () {})
  .handler("block", block)
  .handler("ignore_cancellation", (job) => block(job, () => false))
  .handler("wait", async (job) => {
    say(`started ${job.id}`);
    job.signal.addEventListener("abort", () => say(`cancelled ${job.id}`));
    while (!existsSync(job.id)) await sleep(20, undefined, { signal: job.signal });
  })
  .handler("copy", copy)
  .handler("copy_and_block", copy)
  .handler("copy_without_commit", copy);

// The tests check that the token is never printed.
console.log(worker);
await worker.run();
