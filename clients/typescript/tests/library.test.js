// Tests enqueue, once and the argument checks. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { env } from "node:process";
import { after, afterEach, beforeEach, test } from "node:test";

import { enqueue, enqueueJob, getJob, once, Snooze, Worker } from "outbox-client";
import pg from "pg";

import { connect } from "./database.js";

const { conn, isPostgres, query, close } = await connect(env.DATABASE_URL);
const schema = env.OUTBOX_SCHEMA || undefined;
const table = (name) => (schema ? `${pg.escapeIdentifier(schema)}.${name}` : name);
const select = (columns) => query(`SELECT ${columns} FROM ${table("outbox_tasks")} ORDER BY seq`);
const vectors = JSON.parse(readFileSync(env.VECTORS, "utf8"));
const camelCase = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const fails = (call, message) => assert.rejects(async () => call(), message);

beforeEach(() => query("BEGIN"));
afterEach(() => query("ROLLBACK"));
after(close);

test("idempotent ids match the shared vectors", async () => {
  for (const { queue, key, offset, id } of vectors.idempotent_ids) {
    await query(`INSERT INTO ${table("outbox_identity")} VALUES (${offset})`);
    assert.equal(await enqueue(conn, "Order", "101", {}, { queue, idempotencyKey: key, schema }), id);
    assert.equal(await enqueueJob(conn, queue, "welcome", {}, { idempotencyKey: key, schema }), null);
    assert.equal((await getJob(conn, id, { schema })).queue, queue);
  }
});

test("other SQLite databases of a connection do not change the offset", { skip: isPostgres }, async (t) => {
  const other = await connect("sqlite://:memory:");
  t.after(other.close);
  other.query(`CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT); ATTACH '${conn.name}' AS messaging; BEGIN`);
  const id = enqueue(other.conn, "Order", "101", {}, { idempotencyKey: "a", schema: "messaging" });
  other.query("ROLLBACK");
  await query("CREATE TEMP TABLE scratch (id INTEGER PRIMARY KEY AUTOINCREMENT)");
  assert.equal(enqueue(conn, "Order", "101", {}, { idempotencyKey: "a" }), id);
});

test("limits match the shared vectors", async () => {
  for (const vector of vectors.limits) {
    const value = vector.repeat ? vector.value.repeat(vector.repeat) : vector.value;
    const special = {
      header_name: () => ({ headers: { [value]: "value" } }),
      header_value: () => ({ headers: { name: value } }),
      header_count: () => ({ headers: Object.fromEntries(Array.from({ length: value }, (_, n) => [`h${n}`, ""])) }),
      payload_bytes: () => ({ payload: Buffer.from(value) }),
      payload_string: () => ({ payload: value }),
      delay_seconds: () => ({ delay: value }),
    };
    const fields = special[vector.field]?.() ?? { [camelCase(vector.field)]: value };
    const { aggregateType = "Order", aggregateId = "101", payload, ...options } = fields;
    const insert = async () => enqueue(conn, aggregateType, aggregateId, payload, { ...options, schema });
    const error = await insert().then(
      () => undefined,
      (error) => error.message.split(":")[0],
    );
    assert.equal(error, vector.error && camelCase(vector.error), JSON.stringify(vector));
  }
});

test("every option is stored", async () => {
  const options = { eventType: "Paid", queue: "q", destination: "d", contentType: "c/t", headers: { a: "é" } };
  const id = await enqueue(conn, "Order", "101", [1n], { ...options, delay: 60, priority: -3, maxRetries: 0, schema });
  assert.match(id, /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
  const wait = isPostgres ? "extract(epoch FROM available_at - created_at)" : "(available_at - created_at) / 1000";
  const [row] = await select(`id, aggregate_type, aggregate_id, event_type, queue, destination, content_type, priority,
    max_retries, CAST(headers AS text) AS headers, CAST(payload AS text) AS payload, ${wait} AS wait`);
  const { wait: seconds, ...columns } = row;
  assert.deepEqual(Object.values(columns), [id, "Order", "101", "Paid", "q", "d", "c/t", -3, 0, '{"a":"é"}', "[1]"]);
  assert.ok(seconds >= 59 && seconds < 600);
});

test("a time that has passed makes the event ready, and integer ids become text", async () => {
  await enqueue(conn, "Order", 101, {}, { delay: -0.01, schema });
  await enqueue(conn, "Order", 2n ** 64n, {}, { runAt: new Date(Date.now() - 10), schema });
  const rows = await select("aggregate_id, available_at");
  assert.deepEqual(rows.flatMap(Object.values), ["101", null, "18446744073709551616", null]);
  assert.deepEqual([await once(conn, "billing", 7, { schema }), await once(conn, "billing", "7", { schema })], [true, false]);
  assert.deepEqual([await once(conn, "billing", 7, { schema, store: "a" }), await once(conn, "billing", "a:7", { schema })], [true, false]);
});

test("jobs have no shared ordering key", async () => {
  for (let count = 0; count < 2; count++) await enqueueJob(conn, "mail", "welcome", null, { schema });
  const [first, second] = await select("aggregate_type, aggregate_id, available_at");
  assert.deepEqual([first.aggregate_type, first.available_at], ["outbox-job", null]);
  assert.notEqual(first.aggregate_id, second.aggregate_id);
});

test("a rollback undoes enqueue and once", async () => {
  await enqueue(conn, "Order", "101", {}, { schema });
  assert.deepEqual([await once(conn, "billing", "a", { schema }), await once(conn, "billing", "a", { schema })], [true, false]);
  assert.equal(await once(conn, "billing", "A", { schema }), true);
  await query("ROLLBACK; BEGIN");
  assert.deepEqual(await select("id"), []);
  assert.equal(await once(conn, "billing", "a", { schema }), true);
});

test("each consumer applies an event once", async () => {
  const results = [];
  for (const consumer of ["billing", "search", "billing"]) results.push(await once(conn, consumer, "a", { store: null, schema }));
  await once(conn, "A-z_0.9", 7, { store: "eu", schema });
  assert.deepEqual(results, [true, true, false]);
  const rows = await query(`SELECT event_id FROM ${table("processed_events")}`);
  assert.deepEqual(rows.map((row) => row.event_id).sort(), ["A-z_0.9/eu:7", "billing/a", "search/a"]);
});

test("once without a valid consumer shows the call, and records nothing", async () => {
  const calls = [["a"], [7], ["a", {}], ["a", { store: "eu", schema }], ["a", undefined]];
  calls.push(...["", "a/b", "é", "a\n", "a".repeat(64), 7, null].map((consumer) => [consumer, "a", { schema }]));
  for (const call of calls) await fails(() => once(conn, ...call), /TypeError: .*once\(conn, "billing", eventId, options\)/);
  await fails(() => once(conn, "billing", "x".repeat(1014), { store: "eu", schema }), /eventId: 1025 bytes with the names/);
  assert.deepEqual(await query(`SELECT event_id FROM ${table("processed_events")}`), []);
  assert.ok(await once(conn, "billing", "x".repeat(1016), { schema }));
});

test("once needs a transaction", async () => {
  await query("ROLLBACK");
  await fails(() => once(conn, "billing", "a", { schema }), /autocommit mode.*begin a transaction/);
  await query("BEGIN");
  assert.equal(await once(conn, "billing", "a", { schema }), true);
});

test("calls are synchronous only with better-sqlite3", async () => {
  const results = [once(conn, "billing", "a", { schema })];
  await results[0];
  results.push(enqueueJob(conn, "mail", "welcome", {}, { schema }));
  for (const result of results) assert.equal(result instanceof Promise, isPostgres);
  await results[1];
});

test("values that JSON would alter are rejected", async () => {
  const cycle = [];
  cycle.push(cycle);
  for (const payload of [NaN, [Infinity], { a: new Map() }, new Set(), new Date(NaN), () => {}, cycle]) {
    await fails(() => enqueue(conn, "Order", "101", payload, { schema }), /payload: cannot be serialised/);
  }
});

test("an empty instance is accepted if its class has no members that could have content", async () => {
  class Filter {}
  const id = await enqueueJob(conn, "mail", "search", { filter: new (class extends Filter {})() }, { schema });
  assert.deepEqual((await getJob(conn, id, { schema })).payload, { filter: {} });
});

test("a refused value is named by its type, at any depth", async () => {
  class Money {
    #cents = "s3cret";
    toString() {
      return this.#cents;
    }
  }
  const deep = Array.from({ length: 100 }).reduce((inner) => [inner], new Error("s3cret"));
  for (const [payload, type] of [[{ error: new Error("s3cret") }, "Error"], [deep, "Error"], [[new Money()], "Money"]]) {
    const isRight = ({ message }) => message.includes(type) && !message.includes("s3cret");
    await fails(() => enqueue(conn, "Order", "101", payload, { schema }), isRight);
  }
});

test("only integers outside the safe range become a bigint", async () => {
  const big = 12345678901234567890n;
  const payload = [1767063600123456, -big, 0.12345678901234566, 1e300, `\\" ${big} \u0001${big}\\`, { [big]: [[big]] }];
  assert.deepEqual((await getJob(conn, await enqueue(conn, "Order", 7, payload, { schema }), { schema })).payload, payload);
});

test("a long integer becomes a bigint wherever a value can start", async () => {
  const big = 2n ** 53n + 1n;
  const cases = { [`${big}`]: big, [` -${big}`]: -big, [`[\n${big}]`]: [big], [`[0,\t-${big}]`]: [0, -big] };
  for (const [text, payload] of [...Object.entries(cases), [`{"a" : ${big}}`, { a: big }]]) {
    const id = await enqueue(conn, "Order", 7, {}, { schema });
    await query(`UPDATE ${table("outbox_tasks")} SET payload = '${text}'`);
    assert.deepEqual((await getJob(conn, id, { schema })).payload, payload, text);
  }
});

test("invalid arguments are rejected, and the transaction stays usable", async () => {
  const invalid = [{ delay: -Infinity }, { delay: NaN }, { delay: "1" }, { priority: 32768 }, { priority: 0.5 }];
  invalid.push({ maxRetries: -1 }, { headers: new Map() }, { schema: "" }, { idempotencyKey: "\ud800" });
  invalid.push({ runAt: "2030-01-01" }, { runAt: new Date(NaN) }, { runAt: new Date(8e15) });
  for (const options of invalid) {
    await fails(() => enqueueJob(conn, "mail", "welcome", {}, options), new RegExp(`${Object.keys(options)}: `));
  }
  await fails(() => enqueueJob(conn, "mail", "welcome", {}, { idempotency_key: "a" }), /idempotency_key is unknown/);
  await fails(() => enqueueJob(conn, undefined, "welcome"), /queue: must be a string/);
  await fails(() => enqueueJob(conn, "mail", "welcome", {}, { runAt: new Date(), delay: 1 }), /runAt: cannot be/);
  for (const id of [0.5, 2 ** 53, NaN, undefined]) await fails(() => enqueue(conn, "Order", id), /aggregateId: must be/);
  for (const id of ["", "a\0", "x".repeat(1025), Buffer.from("a")]) await fails(() => once(conn, "billing", id), /eventId: /);
  assert.deepEqual(await select("id"), []);
});

test("a wrong kind of connection is rejected", () => {
  assert.throws(() => enqueue(new pg.Pool(), "Order", "101"), /is a pool/);
  assert.throws(() => once(Promise.resolve(conn), "billing", "a"), /is a promise/);
  assert.throws(() => once(undefined, "billing", "a"), /is not supported/);
});

test("worker settings are checked without revealing secrets", async () => {
  const url = "http://127.0.0.1:9466";
  const rejects = (create, pattern) => assert.throws(create, ({ stack }) => pattern.test(stack) && !/s3cret/.test(stack));
  rejects(() => new Worker("http://user:s3cret@127.0.0.1", "mail"), /url: /);
  rejects(() => new Worker("127.0.0.1:9466", "mail"), /url: /);
  rejects(() => new Worker(url, "mail", { token: "s3cret\nmore" }), /token: /);
  rejects(() => new Worker(url, "mail", { concurrency: 0 }), /concurrency: /);
  rejects(() => new Worker(url, "mail").handler("a", String).handler("a", String), /already has a handler/);
  rejects(() => new Snooze(-1), /seconds: /);
  await assert.rejects(new Worker(url, "mail").run(), /no handlers/);
});
