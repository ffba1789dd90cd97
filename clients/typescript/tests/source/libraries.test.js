// Tests each library on a source. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import { env } from "node:process";
import { after, test } from "node:test";

import { cancelJob, defineJob, enqueue, enqueueJob, getJob, migrate, migrationSql, rescheduleJob } from "outbox-client";
import { Snooze, SourceError, Worker } from "outbox-client";
import { drain, enqueued, reset } from "outbox-client/testing";

import { connect } from "../database.js";
import { librariesFor } from "../libraries.js";

const url = env.DATABASE_URL;
const isMysql = url.startsWith("mysql://");
const isSqlite = url.startsWith("sqlite://");
const { libraries, location } = librariesFor(url);
const fails = (call, message) => assert.rejects(async () => call(), message);
const rollback = new Error("roll back");
const job = defineJob({ queue: "mail", type: "send" });
const workerWith = (handler) => new Worker({ database: url, config: { store: { url: env.STORE_URL } } }).handle(job, handler);
const payloadsOf = (jobs) => jobs.map(({ payload }) => payload);

const admin = await connect(url);
after(admin.close);

for (const [name, open] of libraries) {
  const { db, adapt, transaction, close } = await open(location);
  after(close);
  const rolledBack = (action) => fails(() => transaction((tx) => action(adapt(tx)).then(() => Promise.reject(rollback))), rollback);

  test(`${name}: writes commit and roll back with the transaction`, async () => {
    await reset(adapt(db));
    const [text, runAt] = [`"é😀" ? $1 :a \\ '`, new Date(Date.now() + 3_600_000)];
    const payloads = [{ text, big: 2n ** 63n }, Buffer.from([0, 255, 39, 92]), null, Buffer.alloc(0), Buffer.from("{}"), "7"];
    const options = { headers: { tenant: text }, priority: -3, maxRetries: 2 };
    const write = async (conn) => [
      await enqueue(conn, text, text, payloads[0], { ...options, runAt, queue: text, eventType: text, idempotencyKey: text }),
      await job.enqueue(conn, Buffer.alloc(0), { delay: -5 }),
      ...(await job.enqueueMany(conn, payloads, { ...options, delay: 59.5 })),
    ];
    await rolledBack(write);
    assert.deepEqual(await enqueued(adapt(db)), []);
    const ids = await transaction((tx) => write(adapt(tx)));
    const [event, empty, ...jobs] = await enqueued(adapt(db));
    const texts = { queue: text, eventType: text, aggregateType: text, aggregateId: text };
    assert.deepEqual(event, { ...event, ...options, ...texts, id: ids[0], payload: payloads[0], state: "waiting" });
    assert.ok(event.runAt - runAt > -5 && event.runAt - runAt < 1005, `${event.runAt - runAt} ms late`);
    assert.deepEqual([empty.payload, empty.runAt], [Buffer.alloc(0), null]);
    assert.deepEqual(jobs, payloads.map((payload, index) => ({ ...jobs[index], ...options, id: ids[index + 2], payload })));
    // PostgreSQL reads its clock for each column.
    const delay = jobs[0].runAt - jobs[0].createdAt;
    assert.equal(admin.isPostgres ? Math.round(delay / 500) * 500 : delay, isMysql ? 60_000 : 59_500);
  });

  test(`${name}: a repeated idempotency key runs once`, async () => {
    await reset(adapt(db));
    const id = await job.enqueue(adapt(db), "first", { idempotencyKey: "a" });
    assert.equal(await job.enqueue(adapt(db), "second", { idempotencyKey: "a" }), isSqlite ? null : id);
    assert.deepEqual(payloadsOf(await enqueued(adapt(db))), ["first"]);
    assert.deepEqual(payloadsOf(await drain(workerWith(String), adapt(db))), ["first"]);
    assert.deepEqual(await enqueued(adapt(db)), []);
  });

  test(`${name}: drain merges, snoozes and deletes, and a rollback undoes that`, async () => {
    await reset(adapt(db));
    await job.enqueue(adapt(db), "committed");
    const worker = workerWith(({ payload, tenant }) => {
      if (payload === "snooze") throw new Snooze(3600);
      return [payload, tenant];
    });
    await rolledBack(async (conn) => {
      await job.enqueue(conn, "early and delayed", { uniqueKey: "a", delay: 3600 });
      for (const payload of ["older", "newer"]) await job.enqueue(conn, payload, { uniqueKey: "a" });
      await job.enqueue(conn, "another key", { uniqueKey: "a " });
      await job.enqueue(conn, "snooze", { uniqueKey: "b" });
      const states = (await drain(worker, conn, { tenant: "acme" })).map(({ state, result }) => [state, result]);
      const completed = ["committed", "newer", "another key"].map((payload) => ["completed", [payload, "acme"]]);
      assert.deepEqual(states, [...completed, ["waiting", null]]);
      assert.deepEqual(payloadsOf(await enqueued(conn)), ["newer", "snooze"]);
      assert.deepEqual(await drain(worker, conn), []);
      // A job that has started absorbs no request.
      await job.enqueue(conn, "after the snooze", { uniqueKey: "b" });
      assert.deepEqual(payloadsOf(await drain(worker, conn, { delayed: true })), ["newer", "snooze", "after the snooze"]);
    });
    assert.deepEqual(payloadsOf(await enqueued(adapt(db))), ["committed"]);
  });

  test(`${name}: calls that need a store give the way out, and abort only a PostgreSQL transaction`, async () => {
    await reset(adapt(db));
    const id = await job.enqueue(adapt(db), 1);
    for (const [call, error] of [
      [(conn) => getJob(conn, id), SourceError],
      [(conn) => cancelJob(conn, id), /^SourceError: cannot cancel the job: this database is a source.*compare its payload/],
      [(conn) => rescheduleJob(conn, id, { delay: 60 }), /^SourceError: cannot reschedule the job: .*enqueue a new job/],
      [(conn) => drain(workerWith((running) => running.ack(conn)), conn), /^SourceError: cannot ack the job: .*job\.id/],
    ]) {
      if (admin.isPostgres) await fails(() => transaction((tx) => call(adapt(tx))), error);
      else await transaction((tx) => fails(() => call(adapt(tx)), error).then(() => enqueued(adapt(tx))));
    }
    assert.deepEqual((await enqueued(adapt(db))).map(({ runAt }) => runAt), [null]);
  });

  test(`${name}: migrate creates a source, and can be repeated`, async (t) => {
    const database = `test_${randomUUID().slice(0, 8)}`;
    if (!isSqlite) await admin.query(`CREATE DATABASE ${database}`);
    const empty = await open(isSqlite ? `${location}-${database}` : url.replace(/test_\w+/, database));
    t.after(empty.close);
    const conn = adapt(empty.db);
    if (isMysql) await empty.transaction((tx) => fails(() => migrate(adapt(tx)), /cannot migrate in an open transaction/));
    const ids = [];
    for (let count = 0; count < 2; count++) {
      await migrate(conn, isMysql ? {} : { source: true });
      ids.push(await enqueueJob(conn, "mail", "send", 1, { idempotencyKey: "a" }));
      await reset(conn);
    }
    assert.equal(ids[0], ids[1]);
    assert.notEqual(ids[0], await enqueueJob(adapt(db), "mail", "send", 1, { idempotencyKey: "a" }));
    await fails(() => getJob(conn, ids[0]), SourceError);
  });
}

test("drain deletes a row that a handler's commit has renumbered", { skip: !admin.isPostgres }, async () => {
  await reset(admin.conn);
  await admin.query("BEGIN");
  await job.enqueue(admin.conn, "unique", { uniqueKey: "a" });
  await job.enqueue(admin.conn, "later");
  const jobs = await drain(workerWith(async () => void (await admin.query("COMMIT"))), admin.conn);
  assert.deepEqual([payloadsOf(jobs), await enqueued(admin.conn)], [["unique", "later"], []]);
});

test("drain stays with its table if a handler changes the search path", { skip: !admin.isPostgres }, async (t) => {
  await reset(admin.conn);
  await admin.query("BEGIN");
  t.after(() => admin.query("ROLLBACK"));
  await job.enqueueMany(admin.conn, ["first", "second"]);
  const jobs = await drain(workerWith(async () => void (await admin.query("SET LOCAL search_path = elsewhere"))), admin.conn);
  assert.deepEqual(payloadsOf(jobs), ["first", "second"]);
});

test("migrate turns neither a SQLite source into a store, nor a store into a source", { skip: !isSqlite }, async () => {
  await fails(() => migrate(admin.conn), /because it is a source; pass source: true/);
  const store = await connect("sqlite://:memory:");
  await migrate(store.conn);
  await fails(() => migrate(store.conn, { source: true }), /because it is a store/);
});

test("the script of a source runs in the parts into which Drizzle splits it", async () => {
  for (const sql of migrationSql(admin.isPostgres ? "postgres" : url.split(":")[0], { source: true }).split("--> statement-breakpoint")) {
    await admin.query(sql);
  }
});
