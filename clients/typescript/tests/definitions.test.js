// Tests defineJob, getJob and the test helpers. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { env } from "node:process";
import { after, afterEach, beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { defineJob, enqueueJob, getJob, Permanent, Snooze, Worker } from "outbox-client";
import { drain, enqueued, jobForTest, reset } from "outbox-client/testing";
import * as v from "valibot";
import { z } from "zod";

import { connect } from "./database.js";

const database = env.DATABASE_URL;
const { conn, isPostgres, query, close } = await connect(database);
const schema = env.OUTBOX_SCHEMA || undefined;
const fails = (call, message) => assert.rejects(async () => call(), message);
const define = (type, options) => defineJob({ queue: "mail", type, ...options });
const summary = (jobs) => jobs.map((job) => `${job.eventType} ${job.state} ${job.result}`);

beforeEach(() => query("BEGIN"));
afterEach(() => query("ROLLBACK"));
after(close);

test("a wrong payload is rejected with its field and without its value", async () => {
  const order = z.object({ items: z.array(z.object({ count: z.number() })), due: z.date().optional() });
  for (const validator of [order, v.object({ items: v.array(v.object({ count: v.number() })) })]) {
    await fails(
      () => define("order", { schema: validator }).enqueue(conn, { items: [{ count: "s3cret" }] }, { schema }),
      ({ name, message }) => name === "TypeError" && /^payload\.items\.0\.count: .*expected number$/i.test(message),
    );
  }
  // The worker would receive a string, and reject it.
  await fails(() => define("order", { schema: order }).enqueue(conn, { items: [], due: new Date() }), /payload\.due: .*JSON form/);
  assert.deepEqual(await enqueued(conn, { schema }), []);
});

test("enqueueMany validates everything first, and then runs one statement", async () => {
  const job = define("many", { schema: z.number() });
  const statements = [];
  const spy = { dialect: "postgres", run: async (sql) => statements.push(sql), query: assert.fail };
  assert.deepEqual(await job.enqueueMany(spy, []), []);
  await fails(() => job.enqueueMany(spy, [1, "2"]), /TypeError: payloads\[1\]: payload: /);
  await fails(() => job.enqueueMany(spy, [1, 2, NaN]), /TypeError: payloads\[2\]: payload: cannot be serialised/);
  await fails(() => job.enqueueMany(spy, new Set([1])), /payloads: must be an array/);
  for (const name of ["idempotencyKey", "uniqueKey"]) {
    await fails(() => job.enqueueMany(spy, [1], { [name]: "a" }), new RegExp(`${name}: .*call enqueue for each`));
  }
  const slow = define("many", { schema: z.number().refine(async (count) => count > 0) });
  await fails(() => slow.enqueueMany(spy, [1, 0]), /payloads\[1\]: /);
  await fails(() => slow.enqueueMany(conn, [0], { schema }), isPostgres ? /payloads\[0\]: / : /schema: is async/);
  assert.equal(statements.length, 0);
  assert.equal((await job.enqueueMany(spy, Array(70_000).fill(1))).length, 70_000);
  assert.equal(statements.length, 1);

  const ids = job.enqueueMany(conn, [1, 2], { key: ["Account", 7], schema });
  assert.equal(ids instanceof Promise, isPostgres);
  const expected = (await ids).map((id) => [id, "Account", "7"]);
  assert.deepEqual((await enqueued(conn, { schema })).map((job) => [job.id, job.aggregateType, job.aggregateId]), expected);
});

test("drain uses the worker's schema if that has the tables, and accepts an in-memory database", async () => {
  const job = define("a");
  const count = async (config) => {
    await job.enqueue(conn, {}, { schema });
    return (await drain(new Worker(config).handle(job, String), conn)).length;
  };
  assert.equal(await count({ database, schema }), 1);
  if (schema) await conn.query("SELECT set_config('search_path', quote_ident($1), true)", [schema]);
  assert.equal(await count({ database: "postgres://127.0.0.1/unused", schema: "missing" }), 1);
  assert.equal(await count({ database: ":memory:" }), 1);
});

test("an async schema is awaited, or rejected where the transaction cannot wait", async () => {
  const job = define("checked", { schema: z.number().refine(async (count) => count > 0, "too small") });
  await fails(() => job.enqueue(conn, 0, { schema }), isPostgres ? /payload: too small/ : /schema: is async/);
  await (async () => job.enqueue(conn, 1, { schema }))().catch(() => undefined);
  assert.equal((await enqueued(conn, { schema })).length, isPostgres ? 1 : 0);
});

test("wrong options are rejected", async () => {
  for (const options of [{ queue: "" }, { type: 1 }, { schema: "app" }, { maxRetries: -1 }, { timeout: 0 }]) {
    assert.throws(() => define("a", options), new RegExp(`${Object.keys(options)}: `));
  }
  for (const key of ["Order", ["Order"], ["Order", 0.5], ["outbox-job", 1]]) {
    await fails(() => define("a").enqueue(conn, {}, { key }), /Error: key/);
  }
  await fails(() => define("a").enqueue(conn, {}, { queue: "other" }), /queue is unknown/);
  await fails(() => getJob(conn, "7"), /id: is not a UUID/);
  assert.equal(await getJob(conn, randomUUID(), { schema }), null);
});

test("the options of enqueue override those of the definition", async () => {
  const job = define("book", { maxRetries: 9, priority: 2 });
  const id = await job.enqueue(conn, {}, { key: ["Account", 7n], maxRetries: 0, priority: undefined, schema });
  const info = await getJob(conn, id.toUpperCase(), { schema });
  assert.deepEqual(info, { ...info, id, aggregateType: "Account", aggregateId: "7", maxRetries: 0, priority: 2 });
});

test("drain runs due jobs and their successors once", async () => {
  const first = define("first", { schema: z.object({ at: z.coerce.date() }) });
  const [second, snoozing, later] = ["second", "snoozing", "later"].map((type) => define(type));
  const worker = new Worker({ database })
    .handle(first, async (job) => {
      await second.enqueue(conn, null, { schema });
      await job.ack(conn);
    })
    .handle(second, (job) => job.attempt)
    .handle(later, () => "late")
    .handle(snoozing, () => Promise.reject(new Snooze(3600)));
  await first.enqueue(conn, { at: new Date() }, { schema });
  await snoozing.enqueue(conn, null, { schema });
  await later.enqueue(conn, null, { delay: 60, schema });
  await enqueueJob(conn, "other", "unserved", null, { schema });
  const ran = await drain(worker, conn, { schema });
  assert.deepEqual(summary(ran), ["first completed null", "snoozing waiting null", "second completed 1"]);
  assert.deepEqual(await drain(worker, conn, { schema }), []);
  const delayed = await drain(worker, conn, { delayed: true, schema });
  assert.deepEqual(summary(delayed), ["snoozing waiting null", "later completed late"]);
  assert.deepEqual(summary(await enqueued(conn, { queue: "other", schema })), ["unserved waiting null"]);
  await reset(conn, { schema });
  assert.deepEqual(await enqueued(conn, { schema }), []);
});

test("drain stores the result of an ack, as a worker does", async () => {
  const job = define("acked");
  const worker = new Worker({ database }).handle(job, ({ ack, payload }) => ack(conn, payload).then(() => "ignored"));
  await job.enqueueMany(conn, [{ result: 7 }, {}], { schema });
  assert.deepEqual(summary(await drain(worker, conn, { schema })), ["acked completed 7", "acked completed null"]);
});

test("drain reports failures, cycles and unknown queues", async () => {
  const [broken, cycle] = [define("broken"), define("cycle", { queue: "cycles" })];
  const worker = new Worker({ database })
    .handle(broken, () => assert.fail("the handler's own error"))
    .handle(cycle, () => cycle.enqueue(conn, null, { schema }));
  for (const job of [broken, cycle]) await job.enqueue(conn, null, { schema });
  await fails(() => drain(worker, conn, { schema }), /the handler's own error/);
  await fails(() => drain(worker, conn, { queue: "cycles", schema }), /after 100 rounds/);
  await fails(() => drain(worker, conn, { queue: "mial", schema }), /queue: the worker has no handlers for mial/);
});

test("getJob reports what a real worker recorded", async (context) => {
  const outcomes = {
    completed: [() => ({ total: 2n ** 63n }), { attempts: 1, result: { total: 2n ** 63n }, error: null, runAt: null }],
    retrying: [() => Promise.reject(new Error("down")), { attempts: 1, error: "Error: down", finishedAt: null }],
    failed: [() => Promise.reject(new Permanent("gone")), { attempts: 1, error: "gone", result: null }],
    waiting: [() => Promise.reject(new Snooze(3600)), { attempts: 0, error: null, finishedAt: null }],
  };
  const worker = new Worker({ database, schema, onLog() {} });
  const ids = {};
  for (const [state, [handler]] of Object.entries(outcomes)) {
    worker.handle(define(state), handler);
    ids[state] = await define(state).enqueue(conn, null, { schema });
  }
  await query("COMMIT");
  const running = worker.run({ handleSignals: false });
  context.after(() => (worker.stop(), running));
  for (const [state, [, expected]] of Object.entries(outcomes)) {
    let job;
    while (!(job?.finishedAt ?? job?.runAt)) {
      await Promise.race([running, sleep(20)]);
      job = await getJob(conn, ids[state], { schema });
    }
    assert.deepEqual(job, { ...job, ...expected, state });
  }
  await reset(conn, { schema });
  await query("BEGIN");
});

test("a job for a test takes its tenant from the header, unless one is given", () => {
  assert.equal(jobForTest({ headers: { "x-outbox-source": "acme" } }).tenant, "acme");
  assert.equal(jobForTest({ tenant: "globex" }).tenant, "globex");
  assert.equal(jobForTest().tenant, null);
});
