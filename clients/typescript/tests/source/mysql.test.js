// Tests the rules that only MySQL and MariaDB have. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes, randomUUID } from "node:crypto";
import { env } from "node:process";
import { after, test } from "node:test";
import { inspect } from "node:util";

import mysql from "mysql2";
import { defineJob, enqueue, enqueueJob, fromPool, migrate, once, withSchema } from "outbox-client";
import { enqueued, reset } from "outbox-client/testing";

import { connect, mysqlOptions } from "../database.js";
import { MYSQL } from "../libraries.js";

const url = env.DATABASE_URL;
const fails = (call, message) => assert.rejects(async () => call(), message);
const rollback = new Error("roll back");
const NO_TRANSACTION = /autocommit mode|transaction/i;
const job = defineJob({ queue: "mail", type: "send" });

const { conn, query, close } = await connect(url);
after(close);
const [{ version, maxPacket }] = await query("SELECT VERSION() AS version, @@max_allowed_packet AS maxPacket");
const count = async (table) => (await query(`SELECT COUNT(*) AS count FROM ${table}`))[0].count;
await query("CREATE TABLE accounts (id INT PRIMARY KEY, cents INT NOT NULL)");
await query(`INSERT INTO accounts VALUES ${Array.from({ length: 50 }, (_, id) => `(${id}, 0)`)}`);

const runOn = (tx, sql) => (tx.run ? tx.run(sql, []) : (tx.promise?.() ?? tx).query(sql));

const isMariaDb = version.includes("MariaDB");
const preparingPrisma = (url) => MYSQL.Prisma(url, false);
const libraries = { ...MYSQL, ...(isMariaDb && { "Prisma with prepared statements": preparingPrisma }) };

for (const [name, open] of Object.entries(libraries)) {
  const { db, adapt, transaction, close } = await open(url);
  after(close);

  test(`${name}: once is true the first time for each consumer, and needs a transaction`, async () => {
    const id = `${name} é😀'\\`;
    const record = (tx, consumer, eventId = id) => once(adapt(tx), consumer, eventId);
    await fails(() => transaction((tx) => record(tx, "billing").then(() => Promise.reject(rollback))), rollback);
    await fails(() => record(db, "billing"), /autocommit mode/);
    await query(`INSERT INTO processed_events (event_id) VALUES ('unnamed ${name}')`);
    await fails(() => record(db, "billing", `unnamed ${name}`), /autocommit mode/);
    const results = await transaction(async (tx) => [
      await record(tx, "billing"),
      await record(tx, "billing"),
      ...(await Promise.all([record(tx, "search"), record(tx, "billing", `${id} `), record(tx, "billing", id.toUpperCase())])),
      await record(tx, "billing", `unnamed ${name}`),
    ]);
    assert.deepEqual(results, [true, false, true, true, true, false]);
    const stored = await query(`SELECT 1 FROM processed_events WHERE event_id = X'${Buffer.from(`billing/${id}`).toString("hex")}'`);
    assert.equal(stored.length, 1);
  });

  test(`${name}: a duplicate does not disturb the application's concurrent statements`, async () => {
    const cents = async () => (await query("SELECT cents FROM accounts WHERE id = 2"))[0].cents;
    const before = await cents();
    await transaction(async (tx) => {
      await once(adapt(tx), "concurrent", name);
      const sql = "UPDATE accounts SET cents = cents + 1 WHERE id = 2";
      const update = async () => {
        for (let count = 0; count < 5; count++) await (tx.$executeRawUnsafe?.(sql) ?? runOn(adapt(tx), sql));
      };
      assert.deepEqual(await Promise.all([once(adapt(tx), "concurrent", name), update()]), [false, undefined]);
    });
    assert.equal(await cents(), before + 5);
  });

  test(`${name}: after a deadlock has ended the transaction, nothing is written`, async () => {
    await reset(conn);
    const before = await count("processed_events");
    const apply = async (tx) => {
      await runOn(adapt(tx), "UPDATE accounts SET cents = cents + 1 WHERE id = 0");
      // The server rolls back the transaction that has changed fewer rows.
      await query("BEGIN");
      await query("UPDATE accounts SET cents = cents + 1 WHERE id > 0");
      const winner = query("UPDATE accounts SET cents = cents + 1 WHERE id = 0").then(() => query("ROLLBACK"));
      await fails(() => runOn(adapt(tx), "UPDATE accounts SET cents = cents + 1 WHERE id = 1"), /deadlock/i);
      await winner;
      await fails(() => once(adapt(tx), "billing", "after a deadlock"), NO_TRANSACTION);
      await fails(() => job.enqueue(adapt(tx), {}), NO_TRANSACTION);
      throw rollback;
    };
    await fails(() => transaction(apply), rollback);
    assert.deepEqual([await count("processed_events"), await count("outbox_tasks")], [before, 0]);
  });

  test(`${name}: a rollback leaves nothing of the calls that were under way or came later`, async () => {
    await reset(conn);
    const before = await count("processed_events");
    const writes = [
      (tx) => job.enqueue(tx, {}),
      (tx) => job.enqueue(tx, {}, { idempotencyKey: "late" }),
      (tx) => job.enqueueMany(tx, [1, 2]),
      (tx) => once(tx, "billing", "late"),
    ];
    // The rollback overtakes each statement of the calls in turn.
    for (let statements = 0; statements < 5; statements++) {
      let calls, ended;
      const write = async (tx) => {
        calls = Promise.allSettled(writes.map((write) => write(adapt((ended = tx)))));
        for (let index = 0; index < statements; index++) await runOn(adapt(tx), "DO 0");
        throw rollback;
      };
      await fails(() => transaction(write), rollback);
      await calls;
      for (const write of writes) await fails(() => write(adapt(ended)), NO_TRANSACTION);
      assert.deepEqual([await count("processed_events"), await count("outbox_tasks")], [before, 0]);
    }
  });

  test(`${name}: the session's character set and sql_mode change no value`, async (t) => {
    await reset(conn);
    const own = await open(url);
    t.after(own.close);
    const text = `é😀 ' " \\ \\n`;
    const modes = `ANSI,NO_BACKSLASH_ESCAPES${isMariaDb ? ",EMPTY_STRING_IS_NULL" : ""}`;
    const seen = await own.transaction(async (tx) => {
      await runOn(adapt(tx), `SET NAMES latin1, time_zone = '+13:00', sql_mode = '${modes}', sql_safe_updates = 1`);
      await enqueue(adapt(tx), text, text, text, { headers: { text }, idempotencyKey: text, runAt: new Date() });
      await enqueue(adapt(tx), "Order", 7, Buffer.alloc(0));
      return enqueued(adapt(tx));
    });
    assert.deepEqual(seen, await enqueued(conn));
    assert.deepEqual(seen[0], { ...seen[0], aggregateType: text, aggregateId: text, payload: text, headers: { text }, runAt: null });
    assert.deepEqual(seen[1].payload, Buffer.alloc(0));
  });

  test(`${name}: a large batch keeps its order, and needs a transaction`, async () => {
    await reset(conn);
    const payloads = [...Array(2000).keys(), randomBytes(3 << 20), "last"];
    await fails(() => job.enqueueMany(adapt(db), payloads), /autocommit mode, and this batch needs several statements/);
    assert.equal(await count("outbox_tasks"), 0);
    const ids = await transaction((tx) => job.enqueueMany(adapt(tx), payloads));
    const jobs = await enqueued(adapt(db));
    assert.deepEqual([jobs.map(({ id }) => id), jobs.map(({ payload }) => payload)], [ids, payloads]);
  });

  test(`${name}: the option schema names a database, and errors omit the payload`, async (t) => {
    const schema = `test_$1 :a \`"'${randomUUID()}`;
    await query(`CREATE DATABASE ${mysql.escapeId(schema)}`);
    t.after(() => query(`DROP DATABASE ${mysql.escapeId(schema)}`));
    const omitsPayload = (error) => /outbox_tasks/.test(error.message) && !error.stack.includes(Buffer.from("s3cret").toString("base64"));
    await fails(() => enqueueJob(adapt(db), "mail", "a", Buffer.from("s3cret"), { schema }), omitsPayload);
    await query(`CREATE TABLE ${mysql.escapeId(schema)}.outbox_tasks LIKE outbox_tasks`);
    const ids = [await job.enqueue(adapt(db), 1, { schema }), ...(await job.enqueueMany(withSchema(adapt(db), schema), [2, 3]))];
    assert.deepEqual((await enqueued(adapt(db), { schema })).map(({ id }) => id), ids);
  });
}

test("on MySQL, Prisma's prepared statements are refused with the fix", { skip: isMariaDb }, async (t) => {
  await reset(conn);
  const { adapt, transaction, close } = await preparingPrisma(url);
  t.after(close);
  await transaction((tx) => fails(() => job.enqueue(adapt(tx), {}), /useTextProtocol: true/));
  assert.equal(await count("outbox_tasks"), 0);
});

test("a connection needs a transaction, and a pool needs fromPool", async (t) => {
  await reset(conn);
  await fails(() => job.enqueue(conn, {}), /autocommit mode, so the call would commit without your writes/);
  assert.equal(await count("outbox_tasks"), 0);
  const pool = mysql.createPool(mysqlOptions(url));
  t.after(() => pool.promise().end());
  for (const each of [pool, pool.promise()]) {
    assert.throws(() => job.enqueue(each, {}), /is a pool.*pool\.getConnection\(\).*fromPool\(pool\)/);
    assert.ok(await job.enqueue(fromPool(each), {}));
  }
  assert.throws(() => fromPool(conn), /pool: must be/);
  const hasNoPayload = (error) => !inspect(error).includes(Buffer.from("s3cret").toString("base64"));
  await fails(() => job.enqueue(fromPool(pool), Buffer.from("s3cret"), { schema: "missing" }), hasNoPayload);
});

test("without autocommit, an enqueue begins the transaction, and migrate refuses to commit it", async (t) => {
  await reset(conn);
  const own = await connect(url);
  t.after(own.close);
  await own.query("SET autocommit = 0");
  await migrate(own.conn);
  await job.enqueue(own.conn, {});
  await fails(() => migrate(own.conn), /cannot migrate in an open transaction/);
  await own.query("ROLLBACK");
  assert.equal(await count("outbox_tasks"), 0);
});

test("a payload is stored byte for byte, or refused before it exceeds max_allowed_packet", async () => {
  await reset(conn);
  const [fitting, largest] = [randomBytes(11 << 20), Buffer.alloc(16 << 20)];
  await query("BEGIN");
  if (maxPacket <= largest.length) await fails(() => job.enqueueMany(conn, [1, largest]), /^RangeError: payload: .*max_allowed_packet/);
  await job.enqueue(conn, fitting);
  const jobs = await enqueued(conn);
  await query("ROLLBACK");
  assert.ok(jobs.length === 1 && fitting.equals(jobs[0].payload));
});

test("an enqueue needs only INSERT, and an idempotency key names its grant", async (t) => {
  const name = `app${randomUUID().slice(0, 8)}`;
  // MariaDB gives every user access to the databases whose names start with test_.
  const location = url.replace(/test_\w+/, name);
  await query(`CREATE DATABASE ${name}`);
  const admin = await connect(location);
  t.after(admin.close);
  await migrate(admin.conn);
  const users = `${name}@'%', ${name}@localhost`;
  await admin.query(`CREATE USER ${users}`);
  await admin.query(`GRANT INSERT ON outbox_tasks TO ${users}`);
  const own = await connect(location.replace("root", name));
  t.after(own.close);
  await own.query("BEGIN");
  assert.ok(await job.enqueue(own.conn, {}));
  await fails(() => job.enqueue(own.conn, {}, { idempotencyKey: "a" }), /GRANT SELECT \(id_offset\) ON `outbox_reader`/);
  await admin.query(`GRANT SELECT (id_offset) ON outbox_reader TO ${users}`);
  assert.ok(await job.enqueue(own.conn, {}, { idempotencyKey: "a" }));
  await own.query("ROLLBACK");
});
