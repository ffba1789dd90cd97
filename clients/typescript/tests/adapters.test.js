// Tests each adapter against its library. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { env } from "node:process";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { drizzle } from "drizzle-orm/better-sqlite3";
import { defineJob, enqueue, enqueueJob, getJob, migrate, once, Worker } from "outbox-client";
import { fromDrizzle } from "outbox-client/drizzle";
import { drain, enqueued, reset } from "outbox-client/testing";

import { POSTGRES, SQLITE } from "./libraries.js";

const url = env.DATABASE_URL;
const isPostgres = !url.startsWith("sqlite://");
const location = isPostgres ? url : url.slice("sqlite://".length);
const schema = env.OUTBOX_SCHEMA || undefined;
const fails = (call, message) => assert.rejects(async () => call(), message);
const rollback = new Error("roll back");

const libraries = {};
for (const [name, open] of Object.entries(isPostgres ? POSTGRES : SQLITE)) libraries[name] = await open(location);
after(() => Promise.all(Object.values(libraries).map((library) => library.close())));

for (const [name, { db, adapt, transaction }] of Object.entries(libraries)) {
  test(`${name}: writes commit and roll back with the transaction`, async () => {
    await reset(adapt(db), { schema });
    const [binary, json] = [Buffer.from([0, 255, 39]), { text: `"é" ? $1 \\`, big: 2n ** 63n }];
    // Some libraries convert a string that looks like a time.
    const [time, headers, runAt] = ["2030-01-02T03:04:05.678Z", { tenant: "é" }, new Date(Date.now() + 3_600_000)];
    const write = async (conn) => {
      assert.deepEqual([await once(conn, name, { schema }), await once(conn, name, { schema })], [true, false]);
      const options = { headers, idempotencyKey: "a", priority: 3, maxRetries: 2, runAt, schema };
      assert.ok(await enqueueJob(conn, "mail", "json", json, options));
      assert.equal(await enqueueJob(conn, "mail", "json", json, options), null);
      await enqueue(conn, "Order", time, binary, { schema });
      await enqueue(conn, "Order", 7, null, { schema });
    };
    await fails(() => transaction((tx) => write(adapt(tx)).then(() => Promise.reject(rollback))), rollback);
    assert.deepEqual(await enqueued(adapt(db), { schema }), []);
    await transaction((tx) => write(adapt(tx)));
    const [first, second, third] = await enqueued(adapt(db), { schema });
    assert.deepEqual(first, { ...first, payload: json, headers, priority: 3, maxRetries: 2, runAt, state: "waiting" });
    assert.deepEqual([second.aggregateId, second.payload, third.aggregateId, third.payload], [time, binary, "7", null]);
  });

  test(`${name}: drain works in an uncommitted transaction`, async () => {
    await reset(adapt(db), { schema });
    const double = defineJob({ queue: "math", type: "double" });
    const worker = new Worker({ database: url }).handle(double, (job) => job.payload * 2);
    await transaction(async (tx) => {
      const id = await double.enqueue(adapt(tx), 21, { schema });
      await drain(worker, adapt(tx), { schema });
      assert.equal((await getJob(adapt(tx), id, { schema })).result, 42);
    });
  });

  test(`${name}: misuse is rejected, and errors omit the payload`, async () => {
    const hint = new RegExp(`pass ${adapt.name}\\(tx\\) from "outbox-client/${adapt.name.slice(4).toLowerCase()}"`);
    await fails(() => enqueueJob(db, "mail", "a"), hint);
    const ended = await transaction(async (tx) => {
      await fails(() => enqueueJob(tx, "mail", "a"), hint);
      return { conn: adapt(tx) };
    });
    assert.throws(() => adapt({}), new RegExp(`${adapt.name} cannot use it`));
    await fails(() => once(ended.conn, "ended", { schema }), /autocommit mode|transaction/i);
    await fails(() => once(adapt(db), "outside", { schema }), /autocommit mode/);
    await fails(
      () => enqueueJob(adapt(db), "mail", "a", "s3cret", { schema: "missing" }),
      (error) => /missing/.test(error.message) && !/s3cret/.test(error.stack),
    );
  });
}

test("migrate creates a working outbox through each adapter", async () => {
  for (const [name, open] of Object.entries(isPostgres ? POSTGRES : SQLITE)) {
    const { db, adapt, close } = await open(isPostgres ? url : `${location}-${name}`);
    const options = isPostgres ? { schema: name } : {};
    try {
      for (let count = 0; count < 2; count++) await migrate(adapt(db), options);
      assert.ok(await enqueueJob(adapt(db), "mail", "a", {}, options), name);
    } finally {
      await close();
    }
  }
});

test("a job acks in the transaction of each library, and only there", async (context) => {
  const worker = new Worker({ database: url, schema, queue: "acks", onLog() {} });
  const finished = new Map();
  worker.handler("ack", async (job) => {
    const { db, adapt, transaction } = libraries[job.headers.library];
    const check = async () => {
      await fails(() => job.ack(adapt(db), { schema }), /autocommit mode/);
      const ack = async (tx) => job.ack(adapt(tx), { schema });
      await fails(() => transaction((tx) => ack(tx).then(() => Promise.reject(rollback))), rollback);
      assert.equal((await getJob(adapt(db), job.id, { schema })).state, "running");
      await transaction(ack);
      assert.equal((await getJob(adapt(db), job.id, { schema })).state, "completed");
    };
    finished.set(job.id, await check().catch((error) => error));
  });
  const running = worker.run({ handleSignals: false });
  context.after(() => (worker.stop(), running));
  for (const [library, { db, adapt }] of Object.entries(libraries)) {
    const id = await enqueueJob(adapt(db), "acks", "ack", {}, { headers: { library }, schema });
    while (!finished.has(id)) await Promise.race([running, sleep(20)]);
    assert.ifError(finished.get(id));
  }
});

test("Drizzle with better-sqlite3 writes nothing after its transaction has ended", { skip: isPostgres }, async () => {
  const db = drizzle(location);
  await reset(fromDrizzle(db));
  const id = db.transaction((tx) => enqueueJob(fromDrizzle(tx), "mail", "kept"));
  let late;
  const enqueueLater = async (tx) => enqueueJob(fromDrizzle(await tx), "mail", "late");
  assert.throws(() => db.transaction((tx) => (late = enqueueLater(tx))), /cannot return a promise/);
  await assert.rejects(late, /the transaction has ended.*must not be async/);
  assert.deepEqual((await enqueued(fromDrizzle(db))).map((job) => job.id), [id]);
});

test("an executor must return a count, and on SQLite must declare its transaction", async () => {
  const executor = { dialect: "sqlite", run: async () => undefined, query: async () => [] };
  await fails(() => once(executor, "a"), /autocommit mode/);
  await fails(() => once({ ...executor, inTransaction: true }, "a"), /run did not return a count/);
  await fails(() => once({ ...executor, dialect: "mysql" }, "a"), /is not supported/);
});
