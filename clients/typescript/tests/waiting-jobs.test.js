// Tests cancelJob and rescheduleJob with each library. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { env } from "node:process";
import { after, test } from "node:test";

import { cancelJob, defineJob, getJob, rescheduleJob, Worker } from "outbox-client";
import { drain, reset } from "outbox-client/testing";

import { connect } from "./database.js";
import { POSTGRES, SQLITE } from "./libraries.js";
import { createWorker, until } from "./worker-support.js";

const database = env.DATABASE_URL;
const schema = env.OUTBOX_SCHEMA || undefined;
const fails = (call, message) => assert.rejects(async () => call(), message);
const rollback = new Error("roll back");
const job = defineJob({ queue: "mail", type: "remind" });
const HOUR = 3600;

const { conn, isPostgres, query, close } = await connect(database);
after(close);

async function transaction(callback) {
  await query("BEGIN");
  try {
    const result = await callback(conn);
    await query("COMMIT");
    return result;
  } catch (error) {
    await query("ROLLBACK");
    throw error;
  }
}

const libraries = { "The driver": { adapt: (tx) => tx, transaction } };
for (const [name, open] of Object.entries(isPostgres ? POSTGRES : SQLITE)) {
  libraries[name] = await open(isPostgres ? database : database.slice("sqlite://".length));
  after(libraries[name].close);
}

const add = (payload, options) => transaction(() => job.enqueue(conn, payload, { ...options, schema }));
const read = async (id) => getJob(conn, id, { schema });

for (const [name, { adapt, transaction }] of Object.entries(libraries)) {
  const commit = (call, id, options) => transaction(async (tx) => call(adapt(tx), id, { ...options, schema }));
  const rollBack = async (call, id, options) => {
    const write = async (tx) => {
      assert.equal(await call(adapt(tx), id, { ...options, schema }), true);
      throw rollback;
    };
    await fails(() => transaction(write), rollback);
  };

  test(`${name}: a cancel commits and rolls back with the transaction, and works once`, async () => {
    const id = await add(1, { delay: HOUR });
    await rollBack(cancelJob, id);
    assert.equal((await read(id)).state, "waiting");
    assert.equal(await commit(cancelJob, id.toUpperCase()), true);
    assert.equal((await read(id)).state, "cancelled");
    const results = [await commit(cancelJob, id), await commit(rescheduleJob, id, { delay: 0 }), await commit(cancelJob, randomUUID())];
    assert.deepEqual(results, [false, false, false]);
  });

  test(`${name}: a job moves in both directions, unless the transaction rolls back`, async () => {
    await reset(conn, { schema });
    const [id, runAt] = [await add(1), new Date(Date.now() + 2 * HOUR * 1000)];
    const ran = () => drain(new Worker({ database, schema }).handle(job, String), conn);
    assert.equal(await commit(rescheduleJob, id, { runAt }), true);
    await rollBack(rescheduleJob, id, { delay: 0 });
    assert.deepEqual((await read(id)).runAt, runAt);
    assert.equal(await commit(rescheduleJob, id, { delay: HOUR }), true);
    assert.ok(Math.abs((await read(id)).runAt - Date.now() - HOUR * 1000) < 60_000);
    assert.deepEqual(await ran(), []);
    assert.equal(await commit(rescheduleJob, id, { runAt: new Date(0) }), true);
    assert.equal((await ran()).length, 1);
    assert.deepEqual([await commit(rescheduleJob, id, { delay: 0 }), await commit(cancelJob, id)], [false, false]);
  });

  test(`${name}: a call through a transaction that has ended changes nothing`, { skip: !isPostgres && name === "The driver" }, async () => {
    const id = await add(1);
    let ended;
    await transaction(async (tx) => void (ended = tx));
    await fails(() => cancelJob(adapt(ended), id, { schema }), /transaction/i);
    await fails(() => rescheduleJob(adapt(ended), id, { delay: HOUR, schema }), /transaction/i);
    const { state, runAt } = await read(id);
    assert.deepEqual([state, runAt], ["waiting", null]);
  });
}

test("a worker runs the job that was brought forward, which then cannot be changed", async (t) => {
  await reset(conn, { schema });
  const [cancelled, moved] = [await add("cancelled"), await add("moved", { delay: HOUR })];
  await transaction(async () => [await cancelJob(conn, cancelled, { schema }), await rescheduleJob(conn, moved, { delay: 0, schema })]);
  const [started, released] = [[], Promise.withResolvers()];
  const { worker } = createWorker(t, { database, schema });
  worker.handle(job, ({ payload }) => (started.push(payload), released.promise));
  const running = worker.run({ once: true, handleSignals: false });
  await until(() => started.length > 0);
  for (const [name, { adapt, transaction }] of Object.entries(libraries)) {
    assert.equal(await transaction(async (tx) => cancelJob(adapt(tx), moved, { schema })), false, name);
    assert.equal(await transaction(async (tx) => rescheduleJob(adapt(tx), moved, { delay: HOUR, schema })), false, name);
  }
  released.resolve();
  await running;
  assert.deepEqual(started, ["moved"]);
});

test("a wrong argument is named, and leaves the transaction usable", async () => {
  const id = await add(1);
  await transaction(async () => {
    for (const [call, pattern] of [
      [() => cancelJob(conn, "7"), /^RangeError: id: is not a UUID/],
      [() => cancelJob(conn, null), /^TypeError: id: /],
      [() => cancelJob(conn, id, { delay: 1 }), /^TypeError: options: delay is unknown/],
      [() => rescheduleJob(conn, id), /^TypeError: options: needs runAt or delay/],
      [() => rescheduleJob(conn, id, { delay: 1, runAt: new Date() }), /^TypeError: runAt: cannot be combined/],
      [() => rescheduleJob(conn, id, { runAt: "tomorrow" }), /^TypeError: runAt: /],
      [() => rescheduleJob(conn, id, { delay: NaN }), /^RangeError: delay: /],
    ]) {
      await fails(call, pattern);
    }
    assert.equal(await cancelJob(conn, id, { schema }), true);
  });
});

test("a database without the migration is reported with its fix", async (t) => {
  const other = isPostgres ? { conn, transaction } : { ...(await connect("sqlite://:memory:")), transaction: (call) => call() };
  t.after(() => other.close?.());
  await fails(() => other.transaction(() => cancelJob(other.conn, randomUUID())), /does not exist; run `outbox migrate up`/);
  await fails(() => other.transaction(() => rescheduleJob(other.conn, randomUUID(), { delay: 1 })), /run `outbox migrate up`/);
});
