// Tests unique jobs and the limit per key. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { env } from "node:process";
import { after, afterEach, test } from "node:test";

import { defineJob, enqueue, enqueueJob, getJob, Snooze, Worker } from "outbox-client";
import { drain, enqueued, reset } from "outbox-client/testing";
import pg from "pg";

import { connect } from "./database.js";
import { createWorker } from "./worker-support.js";

const database = env.DATABASE_URL;
const schema = env.OUTBOX_SCHEMA || undefined;
const { conn, query, close } = await connect(database);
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
    if (payload === "first") await reindex.enqueue(conn, "during the run", { uniqueKey: 1 });
  });
  await reindex.enqueue(conn, "snoozed", { uniqueKey: 1 });
  await drain(worker, conn);
  const ids = [];
  for (const delay of [0, 0, 60]) ids.push(await reindex.enqueue(conn, "first", { uniqueKey: 1, delay }));
  await reindex.enqueue(conn, "other key", { uniqueKey: 2 });
  const ran = (await drain(worker, conn, { delayed: true, schema })).map((job) => job.payload);
  assert.deepEqual(ran, ["snoozed", "first", "other key", "during the run"]);
  for (const id of ids.slice(1)) assert.equal((await getJob(conn, id)).result, `merged into ${ids[0]}`);
});

test("a worker runs a burst once and stores the limit per key", async (t) => {
  const ids = [];
  for (const options of [{}, {}, { delay: -1 }, { delay: 3600 }, { runAt: new Date(0) }]) {
    ids.push(await enqueueJob(conn, "search", "reindex", ids.length, { uniqueKey: "doc:42", ...options }));
  }
  const queues = { search: { policy: { ordering: "none", max_in_flight_per_key: 4 } } };
  const { worker, run } = createWorker(t, { database, schema, queues });
  worker.handle(reindex, (job) => (worker.stop(), job.payload));
  await run();
  const results = [];
  for (const id of ids) results.push((await getJob(conn, id)).result);
  assert.deepEqual(results, [0, ...Array(4).fill(`merged into ${ids[0]}`)]);
  const [{ policy }] = await query("SELECT CAST(job_policy AS text) AS policy FROM outbox_queues WHERE queue = 'search'");
  assert.equal(JSON.parse(policy).max_in_flight_per_key, 4);
});
