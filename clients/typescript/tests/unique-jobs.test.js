// Tests unique jobs and the limit per key. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { env } from "node:process";
import { after, afterEach, test } from "node:test";

import { defineJob, enqueue, enqueueJob, getJob, Permanent, Snooze, Worker } from "outbox-client";
import { drain, enqueued, reset } from "outbox-client/testing";
import pg from "pg";

import { connect } from "./database.js";
import { createWorker } from "./worker-support.js";

const database = env.DATABASE_URL;
const schema = env.OUTBOX_SCHEMA || undefined;
const { conn, query, close } = await connect(database, { pooled: true });
if (schema) await query(`SET search_path = ${pg.escapeIdentifier(schema)}`);
const reindex = defineJob({ queue: "search", type: "reindex" });

afterEach(() => reset(conn));
after(close);

test("wrong unique keys write nothing", async () => {
  for (const [options, message] of [
    [{ uniqueKey: "" }, /uniqueKey: must not be empty/],
    [{ uniqueKey: "a\nb" }, /uniqueKey: must not contain/],
    [{ uniqueKey: "a".repeat(1017) }, /uniqueKey: 1024 bytes .* use a shorter key/],
    [{ uniqueKey: 0, key: ["Order", 7] }, /cannot be combined with key/],
    [{ uniqueKey: 0, idempotencyKey: "a" }, /cannot be combined with idempotencyKey/],
    [{ uniqueKey: 0, priority: -1 }, /cannot be combined with a priority/],
    [{ key: ["outbox-unique", 7] }, /outbox-unique is reserved/],
  ]) {
    await assert.rejects(async () => reindex.enqueue(conn, null, options), message);
  }
  await assert.rejects(async () => enqueue(conn, "Order", 7, null, { uniqueKey: 1 }), /uniqueKey is unknown/);
  await reindex.enqueue(conn, null, { uniqueKey: "a".repeat(1016) });
  const keys = (await enqueued(conn)).map((job) => [job.aggregateType, job.aggregateId]);
  assert.deepEqual(keys, [["outbox-unique", `reindex/${"a".repeat(1016)}`]]);
});

test("drain merges only unique jobs that have not started", async () => {
  const worker = new Worker({ database }).handle(reindex, async ({ payload }) => {
    if (payload === "snoozed") throw new Snooze(60);
    if (payload === "second") await reindex.enqueue(conn, "during the run", { uniqueKey: 1 });
  });
  const snoozed = await reindex.enqueue(conn, "snoozed", { uniqueKey: 1 });
  await drain(worker, conn);
  for (const payload of ["first", "second"]) await reindex.enqueue(conn, payload, { uniqueKey: 1 });
  await reindex.enqueue(conn, "other key", { uniqueKey: 2 });
  const ran = (await drain(worker, conn, { schema })).map((job) => job.payload);
  assert.deepEqual(ran, ["second", "other key", "during the run"]);
  assert.deepEqual((await enqueued(conn)).map((job) => [job.id, job.payload]), [[snoozed, "during the run"]]);
});

test("drain merges a burst whose requests have one delay", async () => {
  for (const [payload, delay] of [60, 60, 60.5, 3600].entries()) await reindex.enqueue(conn, payload, { uniqueKey: 1, delay });
  const ran = await drain(new Worker({ database }).handle(reindex, String), conn, { delayed: true });
  assert.deepEqual(ran.map((job) => job.payload), [2, 3]);
});

const RUNNERS = {
  drain: (worker) => drain(worker, conn),
  "a worker": (worker) => worker.run({ once: true, handleSignals: false }),
};

for (const [name, runJobs] of Object.entries(RUNNERS)) {
  test(`${name} runs the newest payload, and leaves the requests for next week`, async (t) => {
    const week = 7 * 86_400;
    const requests = [["earlier", week], ["first", 0], ["second", 0], [Buffer.from([255]), 0], ["later", week]];
    const ids = [];
    for (const [payload, delay] of requests) {
      ids.push(await reindex.enqueue(conn, payload, { uniqueKey: 1, delay, headers: { request: String(ids.length) } }));
    }
    const { runAt } = await getJob(conn, ids[0]);
    const runs = [];
    const { worker } = createWorker(t, { database, schema });
    await runJobs(worker.handle(reindex, ({ id, payload, headers }) => runs.push([id, payload, headers.request])));
    assert.deepEqual(runs, [[ids[1], Buffer.from([255]), "3"]]);
    const waiting = (await enqueued(conn)).map(({ id, payload, headers }) => [id, payload, headers.request]);
    assert.deepEqual(waiting, [[ids[0], Buffer.from([255]), "3"], [ids[4], "later", "4"]]);
    assert.deepEqual((await getJob(conn, ids[0])).runAt, runAt);
  });
}

test("a merged job reports the progress of the job that has absorbed it", async (t) => {
  const ids = [];
  for (const payload of ["first", "second", "third"]) ids.push(await reindex.enqueue(conn, payload, { uniqueKey: 1 }));
  let stateDuringRun;
  const { worker } = createWorker(t, { database, schema });
  worker.handle(reindex, async () => {
    stateDuringRun = (await getJob(conn, ids[1])).state;
    throw new Permanent("gone");
  });
  await worker.run({ once: true, handleSignals: false });
  const [run, merged] = [await getJob(conn, ids[0]), await getJob(conn, ids[1])];
  assert.deepEqual([stateDuringRun, merged.state, merged.error], ["running", "failed", "gone"]);
  assert.deepEqual(merged, { ...run, id: ids[1], payload: "second", createdAt: merged.createdAt });
  await query(`DELETE FROM outbox_tasks WHERE id = '${ids[0]}'`);
  assert.equal(await getJob(conn, ids[1]), null);
});

test("a worker runs a burst once and stores the limit per key", async (t) => {
  const ids = [];
  for (const options of [{}, {}, { delay: -1 }, { runAt: new Date(0) }]) {
    ids.push(await enqueueJob(conn, "search", "reindex", ids.length, { uniqueKey: "doc:42", ...options }));
  }
  const queues = { search: { policy: { ordering: "none", max_in_flight_per_key: 4 } } };
  const { worker, run } = createWorker(t, { database, schema, queues });
  worker.handle(reindex, (job) => (worker.stop(), job.payload));
  await run();
  for (const id of ids) assert.equal((await getJob(conn, id)).result, 3);
  const [{ policy }] = await query("SELECT CAST(job_policy AS text) AS policy FROM outbox_queues WHERE queue = 'search'");
  assert.equal(JSON.parse(policy).max_in_flight_per_key, 4);
});
