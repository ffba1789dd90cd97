// The worker that the tests in clients/tests start. worker.py there describes its handlers.

import console from "node:console";
import { existsSync, writeSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { defineJob, enqueueJob, Permanent, Snooze, Worker } from "outbox-client";

const { url, queue, second_queue: secondQueue, options: { once, ...options }, database } = JSON.parse(process.argv[2]);
const schema = database?.schema ?? undefined;
const worker = url ? new Worker(url, queue, options) : new Worker({ database: database.url, schema, queue, ...options });
const say = (text) => writeSync(1, `${text}\n`);
const sleepSync = (ms) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

function block(job, isCancelled = () => job.cancelled) {
  say(`started ${job.id}`);
  while (!existsSync(job.id)) {
    if (isCancelled()) return say(`cancelled ${job.id}`);
    sleepSync(20);
  }
}

async function poll(job, isCancelled = () => job.cancelled) {
  say(`started ${job.id}`);
  while (!existsSync(job.id)) {
    if (isCancelled()) return say(`cancelled ${job.id}`);
    await sleep(20);
  }
}

const work = (job) => poll(job, () => false);

async function wait(job) {
  say(`started ${job.id}`);
  job.signal.addEventListener("abort", () => say(`cancelled ${job.id}`));
  while (!existsSync(job.id)) await sleep(20, undefined, { signal: job.signal });
}

async function copy(job) {
  const { connect } = await import("./database.js");
  const { conn, query, close } = await connect(database.url);
  try {
    await query("BEGIN");
    await enqueueJob(conn, "copies", "copy", job.payload, { schema });
    await job.ack(conn, { schema });
    if (job.eventType !== "copy_without_commit") await query("COMMIT");
  } catch (error) {
    say(`ack failed: ${error.message}`);
    throw error;
  } finally {
    await close();
  }
}

worker
  .handler("show", (job) => {
    const fields = [job.queue, job.eventType, job.aggregateType, job.aggregateId, job.headers.tenant];
    say([...fields, job.attempt, job.maxAttempts, job.lostCount].join(" "));
    say(`created ${job.createdAt.getTime() / 1000}`);
  })
  .handler("show_tenant", (job) => void say(`tenant of ${job.payload}: ${JSON.stringify(job.tenant)}`))
  .handler("succeed", async () => {})
  .handler("fail", () => {
    throw new Error(`broken \0 \ud800 ${"é".repeat(2_000_000)}`);
  })
  .handler("fail_with_cause", () => {
    throw new Error("cannot send the mail", { cause: new AggregateError([new Error("connection refused")]) });
  })
  .handler("permanent", () => Promise.reject(new Permanent("no such user")))
  .handler("snooze", () => {
    throw new Snooze(3600, "the mail server is down");
  })
  .handler("generator", function* () {})
  .handler("block", block)
  .handler("ignore_cancellation", (job) => block(job, () => false))
  .handler("poll", (job) => poll(job))
  .handler("work", work)
  .handler("hang", work)
  .handler("wait", wait)
  .handler("copy", copy)
  .handler("copy_without_commit", copy)
  .handler("copy_and_fail", (job) => copy(job).then(() => Promise.reject(new Error("the hook failed"))))
  .handler("copy_and_wait", (job) => copy(job).then(() => wait(job)))
  .handler("work_and_copy", (job) => work(job).then(() => copy(job)));
if (secondQueue) worker.handle(defineJob({ queue: secondQueue, type: "succeed" }), async () => {});

// The tests check that the token is never printed.
console.log(worker);
await worker.run({ once });
