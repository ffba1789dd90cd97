// Tests each adapter against its library. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { env } from "node:process";
import { after, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { URL } from "node:url";

import { drizzle } from "drizzle-orm/better-sqlite3";
import { defineJob, enqueue, enqueueJob, fromPool, getJob, migrate, once, withSchema, Worker } from "outbox-client";
import { fromDrizzle } from "outbox-client/drizzle";
import { fromSequelize } from "outbox-client/sequelize";
import { drain, enqueued, reset } from "outbox-client/testing";
import pg from "pg";
import { Sequelize } from "sequelize";

import { connect } from "./database.js";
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
      assert.deepEqual([await once(conn, "billing", name, { schema }), await once(conn, "billing", name, { schema })], [true, false]);
      assert.equal(await once(conn, "search", name, { schema }), true);
      const options = { headers, idempotencyKey: "a", priority: 3, maxRetries: 2, runAt, schema };
      const id = await enqueueJob(conn, "mail", "json", json, options);
      assert.equal(await enqueueJob(conn, "mail", "json", json, options), null);
      await enqueue(conn, "Order", time, binary, { schema });
      await enqueue(conn, "Order", 7, null, { schema });
      return id;
    };
    await fails(() => transaction((tx) => write(adapt(tx)).then(() => Promise.reject(rollback))), rollback);
    assert.deepEqual(await enqueued(adapt(db), { schema }), []);
    const id = await transaction((tx) => write(adapt(tx)));
    const [first, second, third] = await enqueued(adapt(db), { schema });
    assert.deepEqual(first, { ...first, id, payload: json, headers, priority: 3, maxRetries: 2, runAt, state: "waiting" });
    assert.deepEqual([second.aggregateId, second.payload, third.aggregateId, third.payload], [time, binary, "7", null]);
  });

  test(`${name}: an idempotency key works without a transaction`, async () => {
    await reset(adapt(db), { schema });
    const write = () => enqueueJob(adapt(db), "mail", "a", {}, { idempotencyKey: "a", schema });
    const id = await write();
    assert.equal(await write(), null);
    assert.deepEqual((await enqueued(adapt(db), { schema })).map((job) => job.id), [id]);
  });

  test(`${name}: a missing function for ids is reported with its fix`, { skip: !isPostgres }, async (t) => {
    const run = (sql) => libraries.Kysely.adapt(libraries.Kysely.db).run(sql, []);
    await run("CREATE SCHEMA outdated");
    t.after(() => run("DROP SCHEMA outdated CASCADE"));
    await run(`CREATE TABLE outdated.outbox_tasks (LIKE ${pg.escapeIdentifier(schema)}.outbox_tasks)`);
    await fails(() => enqueueJob(adapt(db), "mail", "a", {}, { idempotencyKey: "a", schema: "outdated" }), /outbox migrate up/);
  });

  test(`${name}: enqueueMany stores every kind of payload in order`, async () => {
    await reset(adapt(db), { schema });
    const job = defineJob({ queue: "mail", type: "many", priority: 2 });
    const payloads = [{ text: `"é" ? $1 \\ \0`, big: 2n ** 63n }, Buffer.from([0, 255]), null, Buffer.alloc(0), "7"];
    payloads.push(Buffer.from("last"), ...Array(20).keys());
    const options = { headers: { tenant: "é" }, runAt: new Date(Date.now() + 3_600_000), maxRetries: 1 };
    const ids = await transaction((tx) => job.enqueueMany(adapt(tx), payloads, { ...options, schema }));
    const jobs = await enqueued(adapt(db), { schema });
    const expected = ids.map((id, index) => ({ ...jobs[index], ...options, id, payload: payloads[index], priority: 2 }));
    assert.deepEqual(jobs, expected);
    assert.equal(new Set(jobs.map((job) => job.aggregateId)).size, payloads.length);
  });

  test(`${name}: a call through a transaction that has ended fails and writes nothing`, async () => {
    await reset(adapt(db), { schema });
    const job = defineJob({ queue: "mail", type: "late" });
    const writes = [
      (conn) => job.enqueue(conn, {}, { schema }),
      (conn) => job.enqueue(conn, {}, { idempotencyKey: "late", schema }),
      (conn) => job.enqueueMany(conn, [{}], { schema }),
      (conn) => enqueue(conn, "Order", 7, {}, { schema }),
      (conn) => once(conn, "billing", `late ${name}`, { schema }),
    ];
    for (const end of [() => undefined, () => Promise.reject(rollback)]) {
      let ended;
      await transaction(async (tx) => ((ended = tx), end())).catch((error) => assert.equal(error, rollback));
      for (const write of writes) await fails(() => write(adapt(ended)), /transaction/i);
    }
    assert.deepEqual(await enqueued(adapt(db), { schema }), []);
  });

  test(`${name}: a rollback leaves nothing of the calls that were under way`, async () => {
    await reset(adapt(db), { schema });
    const calls = [];
    const write = async (tx, index) => {
      await getJob(adapt(tx), randomUUID(), { schema });
      if (index === 0) throw rollback;
      await (index % 2 ? enqueueJob(adapt(tx), "mail", "a", {}, { schema }) : once(adapt(tx), "billing", `race ${name}`, { schema }));
    };
    const writeAll = (tx) => Promise.all([0, 1, 2, 3].map((index) => (calls[index] = write(tx, index))));
    await fails(() => transaction(writeAll), rollback);
    await Promise.allSettled(calls);
    assert.deepEqual(await enqueued(adapt(db), { schema }), []);
    assert.ok(await transaction(async (tx) => once(adapt(tx), "billing", `race ${name}`, { schema })));
  });

  test(`${name}: a rollback does not overtake a write that the driver has received`, { skip: isPostgres }, async () => {
    await reset(adapt(db));
    for (let round = 0; round < 30; round++) {
      let call;
      const write = async (tx) => {
        call = Promise.allSettled([enqueueJob(adapt(tx), "mail", "a")]);
        await setImmediate();
        throw rollback;
      };
      await fails(() => transaction(write), rollback);
      await call;
    }
    assert.deepEqual(await enqueued(adapt(db)), []);
  });

  test(`${name}: withSchema names the schema for every function`, { skip: !isPostgres }, async () => {
    const job = defineJob({ queue: "mail", type: "a" });
    await reset(withSchema(adapt(db), schema));
    const conn = await transaction(async (tx) => {
      const conn = withSchema(adapt(tx), schema);
      const ids = [await job.enqueue(conn, 1, { idempotencyKey: "a" }), await job.enqueue(conn, 2, { key: ["Order", 7] })];
      ids.push(...(await job.enqueueMany(conn, [3])), await enqueueJob(conn, "mail", "a"), await enqueue(conn, "Order", 7));
      assert.deepEqual((await enqueued(conn)).map(({ id }) => id), ids);
      assert.ok(await once(conn, "billing", `schema ${name}`));
      await drain(new Worker({ database: url }).handle(job, String), conn);
      assert.equal((await getJob(conn, ids[0])).state, "completed");
      return conn;
    });
    await fails(() => job.enqueue(conn, 1), /transaction/i);
  });

  test(`${name}: drain works in an uncommitted transaction`, async () => {
    await reset(adapt(db), { schema });
    const double = defineJob({ queue: "math", type: "double" });
    const worker = new Worker({ database: url }).handle(double, (job) => job.payload * 2);
    await transaction(async (tx) => {
      await double.enqueue(adapt(tx), 1, { uniqueKey: 1, schema });
      const id = await double.enqueue(adapt(tx), 21, { uniqueKey: 1, schema });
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
    await fails(() => once(ended.conn, "billing", "ended", { schema }), /autocommit mode|transaction/i);
    await fails(() => once(adapt(db), "billing", "outside", { schema }), /autocommit mode/);
    await fails(
      () => enqueueJob(adapt(db), "mail", "a", "s3cret", { schema: "missing" }),
      (error) => /missing/.test(error.message) && !/s3cret/.test(error.stack),
    );
  });
}

for (const name of isPostgres ? ["Drizzle with pg", "Drizzle with postgres.js", "postgres.js"] : []) {
  const { db, adapt, transaction } = libraries[name];

  test(`${name}: an enqueue that is not awaited still commits with its transaction`, async () => {
    await reset(adapt(db), { schema });
    let id;
    await transaction(async (tx) => void (id = enqueueJob(adapt(tx), "mail", "a", {}, { schema })));
    assert.equal((await getJob(adapt(db), await id, { schema })).state, "waiting");
  });

  test(`${name}: a late call does not join the next transaction of its connection`, async (t) => {
    const { db, adapt, transaction, close } = await POSTGRES[name](`${url}?max=1`);
    t.after(close);
    await reset(adapt(db), { schema });
    const write = (tx) => enqueueJob(adapt(tx), "mail", "a", {}, { schema });
    let ended;
    await fails(() => transaction((tx) => write((ended = tx)).then(() => Promise.reject(rollback))), rollback);
    // postgres.js rejects the statement before the server can test for the transaction.
    const message = name.includes("postgres.js") ? /UNSAFE_TRANSACTION: The transaction has ended/ : /the transaction has ended/;
    const id = await transaction(async (tx) => {
      await fails(() => write(ended), message);
      return write(tx);
    });
    assert.deepEqual((await enqueued(adapt(db), { schema })).map((job) => job.id), [id]);
  });
}

test("after a raw driver's rollback, once fails", async (t) => {
  const { conn, query, close } = await connect(url);
  t.after(close);
  await query("BEGIN");
  // With pg, this ROLLBACK is sent before the server has responded to the call.
  await Promise.all([once(conn, "billing", "raw", { schema }), query("ROLLBACK")]);
  await fails(() => once(conn, "billing", "raw", { schema }), /autocommit mode/);
  await query("BEGIN");
  assert.ok(await once(conn, "billing", "raw", { schema }));
  await query("ROLLBACK");
});

test("with a pg client, no enqueue survives the rollback that overtakes it", { skip: !isPostgres }, async (t) => {
  const { conn, query, close } = await connect(url);
  t.after(close);
  await reset(conn, { schema });
  const job = defineJob({ queue: "mail", type: "late" });
  const writes = [
    () => enqueue(conn, "Order", 7, {}, { schema }),
    () => enqueueJob(conn, "mail", "a", {}, { idempotencyKey: "late", schema }),
    () => job.enqueue(withSchema(conn, schema), {}),
    () => job.enqueueMany(conn, [{}], { schema }),
  ];
  await query("BEGIN");
  const tasks = writes.map((write) => query("SELECT 1").then(write));
  const refusals = tasks.map((task) => assert.rejects(task, /autocommit mode, so the call would commit .*fromPool\(pool\)/));
  await Promise.all([query("ROLLBACK"), ...refusals]);
  assert.deepEqual(await enqueued(conn, { schema }), []);
  await query("BEGIN");
  await Promise.all([...writes.map((write) => write()), query("COMMIT")]);
  assert.equal((await enqueued(conn, { schema })).length, writes.length);
});

test("a pg client needs only the INSERT privilege, even with row-level security", { skip: !isPostgres }, async (t) => {
  const { conn, query, close } = await connect(url);
  t.after(close);
  const [role, quoted] = [pg.escapeIdentifier(randomUUID()), pg.escapeIdentifier(schema)];
  await query(`BEGIN; CREATE ROLE ${role}; GRANT USAGE ON SCHEMA ${quoted} TO ${role};
    ALTER TABLE ${quoted}.outbox_tasks ENABLE ROW LEVEL SECURITY;
    CREATE POLICY producers ON ${quoted}.outbox_tasks FOR INSERT WITH CHECK (true);
    GRANT INSERT ON ${quoted}.outbox_tasks TO ${role}; SET LOCAL ROLE ${role}`);
  const write = () => enqueueJob(conn, "mail", "a", {}, { idempotencyKey: role, schema });
  assert.deepEqual([typeof (await write()), await write()], ["string", null]);
  await query("ROLLBACK");
});

test("Sequelize with replication sends an enqueue with a key to the primary", { skip: !isPostgres }, async (t) => {
  const { hostname: host, port, username, pathname } = new URL(url);
  const write = { host, port, username, database: pathname.slice(1) };
  const read = [{ ...write, dialectOptions: { options: "-c default_transaction_read_only=on" } }];
  const sequelize = new Sequelize({ dialect: "postgres", replication: { read, write }, logging: false });
  t.after(() => sequelize.close());
  assert.ok(await enqueueJob(fromSequelize(sequelize), "mail", "a", {}, { idempotencyKey: randomUUID(), schema }));
});

test("fromPool enqueues without a transaction, and refuses what needs one", { skip: !isPostgres }, async (t) => {
  const pool = new pg.Pool({ connectionString: url });
  t.after(() => pool.end());
  const conn = withSchema(fromPool(pool), schema);
  assert.equal((await getJob(conn, await enqueueJob(conn, "mail", "a"))).state, "waiting");
  await fails(() => once(conn, "billing", "pooled"), /autocommit mode/);
  assert.throws(() => enqueueJob(pool, "mail", "a"), /is a pool.*fromPool\(pool\)/);
  assert.throws(() => fromPool(new pg.Client(url)), /pool: must be a pg Pool/);
});

test("an executor that runs one statement at a time is tested for a transaction", { skip: !isPostgres }, async (t) => {
  const { conn, query, close } = await connect(url);
  t.after(close);
  let running = 0;
  const execute = async (sql, values) => {
    assert.equal(running++, 0);
    return conn.query(sql, values).finally(() => running--);
  };
  const executor = {
    dialect: "postgres",
    run: async (sql, values) => (await execute(sql, values)).rowCount,
    query: async (sql, values) => (await execute(sql, values)).rows,
  };
  const record = () => once(withSchema(executor, schema), "billing", "own executor");
  await fails(record, /autocommit mode/);
  await query("BEGIN");
  assert.deepEqual([await record(), await record()], [true, false]);
  await query("ROLLBACK");
});

test("each library can take SQLite's write lock first, as the README describes", { skip: isPostgres }, async () => {
  const isLocked = () => /database is locked/.test(spawnSync("sqlite3", [location, "BEGIN IMMEDIATE"]).stderr);
  const { Drizzle, Sequelize, ...others } = libraries;
  assert.ok(!Drizzle.db.transaction(isLocked));
  assert.ok(Drizzle.db.transaction(isLocked, { behavior: "immediate" }));
  assert.ok(await Sequelize.db.transaction({ type: "IMMEDIATE" }, async () => isLocked()));
  for (const [name, { adapt, transaction }] of Object.entries(others)) {
    const write = (tx) => adapt(tx).run("DELETE FROM outbox_tasks WHERE false", []);
    assert.ok(await transaction((tx) => write(tx).then(isLocked)), name);
  }
});

test("migrate finds the tables as the other functions do, and needs no count", { skip: !isPostgres }, async (t) => {
  const { conn, query, close } = await connect(url);
  t.after(close);
  const rowsOf = async (sql, values) => (await conn.query(sql, values)).rows;
  const uncounted = { dialect: "postgres", run: async (sql, values) => void (await rowsOf(sql, values)), query: rowsOf };
  const migrated = async (path) => {
    await query(`SET LOCAL search_path = ${path}`);
    await migrate(uncounted);
    const sql = "SELECT schemaname FROM pg_tables WHERE tablename = 'outbox_tasks' AND schemaname IN ('app', 'public')";
    return (await query(sql)).map((row) => row.schemaname);
  };
  await query("BEGIN; CREATE SCHEMA app; SAVEPOINT empty");
  assert.deepEqual(await migrated("missing, app"), ["app"]);
  assert.ok(await enqueueJob(conn, "mail", "a"));
  assert.deepEqual(await migrated("public, app"), ["app"]);
  await query("ROLLBACK TO empty");
  assert.deepEqual(await migrated("app, public"), ["public"]);
  assert.deepEqual(await migrated("app"), ["public"]);
  await query("ROLLBACK");
});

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
      const ack = async (tx) => job.ack(adapt(tx), { result: { booked: 7 }, schema });
      let ended;
      await fails(() => transaction((tx) => ack((ended = tx)).then(() => Promise.reject(rollback))), rollback);
      await fails(() => ack(ended), /transaction/i);
      assert.equal((await getJob(adapt(db), job.id, { schema })).state, "running");
      await transaction(ack);
      const { state, result } = await getJob(adapt(db), job.id, { schema });
      assert.deepEqual([state, result], ["completed", { booked: 7 }]);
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
  await fails(() => once(executor, "billing", "a"), /autocommit mode/);
  await fails(() => once({ ...executor, inTransaction: true }, "billing", "a"), /run did not return a count/);
  await fails(() => enqueue({ ...executor, run: async () => 1 }, "Order", 7, {}, { idempotencyKey: "a" }), /did not return the id/);
  await fails(() => once({ ...executor, dialect: "oracle" }, "billing", "a"), /is not supported/);
});
