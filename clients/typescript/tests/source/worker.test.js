// Tests a worker whose database is a source. clients/tests/test_typescript.py provides it.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { env } from "node:process";
import { after, test } from "node:test";

import { defineJob, SourceError, Worker } from "outbox-client";
import { drain } from "outbox-client/testing";

import { connect } from "../database.js";
import { createWorker, until } from "../worker-support.js";

const database = env.DATABASE_URL;
const isMysql = database.startsWith("mysql://");
const isSqlite = database.startsWith("sqlite://");
const config = { store: { url: env.STORE_URL } };
const job = defineJob({ queue: "mail", type: "send" });
const ONCE = { once: true, handleSignals: false };

const { conn, query, close } = await connect(database);
after(close);

async function commit(action) {
  await query("BEGIN");
  const result = await action();
  await query("COMMIT");
  return result;
}

/** Returns an engine that saves its request, prints these lines and exits. */
function mockEngine(...replies) {
  const lines = replies.map((reply) => `echo '${JSON.stringify({ protocol: 1, ...reply })}'`);
  writeFileSync("engine", ["#!/bin/sh", "head -n 1 >>requests", ...lines, "exit 1"].join("\n"), { mode: 0o755 });
  writeFileSync("requests", "");
  return resolve("engine");
}

test("a handler gets the same jobs from the engine as from drain", async (t) => {
  const payloads = [{ text: "é😀" }, Buffer.from("{}"), Buffer.alloc(0), null, randomBytes(3 << 20)];
  const write = async () => {
    const id = await job.enqueue(conn, "first", { idempotencyKey: "a" });
    await job.enqueue(conn, "repeated", { idempotencyKey: "a" });
    for (const payload of ["older", "newer"]) await job.enqueue(conn, payload, { uniqueKey: "a" });
    await job.enqueueMany(conn, payloads);
    return id;
  };
  let received = [];
  const { worker } = createWorker(t, { database, config });
  worker.handle(job, (running) => void received.push(running));
  for (const run of [() => drain(worker, conn), () => worker.run(ONCE)]) {
    const id = await commit(write);
    received = [];
    await run();
    assert.equal(received.find(({ payload }) => payload === "first").id, id);
    const sorted = (values) => values.map((value) => (Buffer.isBuffer(value) ? value.toString("hex") : JSON.stringify(value))).sort();
    assert.deepEqual(sorted(received.map(({ payload }) => payload)), sorted(["first", "newer", ...payloads]));
  }
});

test("an idempotency key has the id that the relay derives for a row from SQL", { skip: isSqlite }, async (t) => {
  await query("BEGIN");
  const id = await job.enqueue(conn, 1, { idempotencyKey: "from SQL" });
  await query("ROLLBACK");
  await query(`INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, idempotency_key)
    VALUES ('mail', 'outbox-job', 'a', 'send', 'from SQL')`);
  const ids = [];
  await createWorker(t, { database, config }).worker.handle(job, (running) => void ids.push(running.id)).run(ONCE);
  assert.deepEqual(ids, [id]);
});

test("job.ack fails on the source", async (t) => {
  await commit(() => job.enqueue(conn, 1, { maxRetries: 0 }));
  const { worker, log } = createWorker(t, { database, config });
  await worker.handle(job, (running) => commit(() => running.ack(conn))).run(ONCE);
  await query("ROLLBACK");
  assert.ok(log.find(({ message }) => message === "job failed").cause instanceof SourceError);
});

test("a worker refuses a source that another store reads", async (t) => {
  const first = createWorker(t, { database, config });
  let hasRun = false;
  first.worker.handle(job, () => void (hasRun = true));
  const running = first.run();
  await commit(() => job.enqueue(conn, 1));
  await until(() => hasRun);
  const second = createWorker(t, { database, config: { store: { url: `${env.STORE_URL}-second` } } });
  second.worker.handle(job, String);
  await assert.rejects(second.run(), /^WorkerError: .*another store/);
  await first.worker.stop();
  await running;
});

test("a worker refuses a source that leaves out its database", async (t) => {
  const source = { url: database.replace(isSqlite ? /shop\.db$/ : /test_\w+/, "other_*") };
  const { worker, run } = createWorker(t, { database, config: { ...config, source } });
  worker.handle(job, String);
  await assert.rejects(run(), /^WorkerError: cannot start the engine: .*does not include it/);
});

test("a later refusal ends the worker without a restart", async (t) => {
  const engine = mockEngine({ url: `http://127.0.0.1:${env.FREE_PORT}` }, { error: { code: "configuration", message: "another store" } });
  const { worker, run } = createWorker(t, { database, config, engine });
  worker.handle(job, String);
  await assert.rejects(run(), /^WorkerError: the engine cannot continue: another store/);
  assert.equal(readFileSync("requests", "utf8").trim().split("\n").length, 1);
});

test("the MySQL URLs of other libraries are converted without weakening TLS", { skip: !isMysql }, async (t) => {
  const address = "//app:s3cret@localhost:3307/shop";
  for (const [given, converted] of [
    [`mariadb:${address}?connection_limit=5&charset=latin1`, ""],
    [`mysql2:${address}?socketPath=/run/my sql.sock`, "?socket=%2Frun%2Fmy%20sql.sock"],
    [`mysql:${address}?ssl={"rejectUnauthorized":true}`, "?ssl-mode=verify_identity"],
    [`mysql:${address}?ssl={"rejectUnauthorized":false}`, "?ssl-mode=required"],
    [`mysql:${address}?ssl=true&sslaccept=accept_invalid_certs`, "?ssl-mode=verify_identity"],
    [`mysql:${address}?sslaccept=strict&sslcert=ca.pem`, "?ssl-ca=ca.pem&ssl-mode=verify_identity"],
    [`mysql:${address}?ssl-mode=REQUIRED&sslidentity=a.p12`, "?ssl-mode=REQUIRED&sslidentity=a.p12"],
  ]) {
    const engine = mockEngine({ error: { code: "configuration", message: "recorded" } });
    await assert.rejects(createWorker(t, { database: given, config, engine }).worker.handle(job, String).run(ONCE), /recorded/);
    const request = JSON.parse(readFileSync("requests", "utf8"));
    assert.deepEqual([request.config.source.url, request.writers.database], Array(2).fill(`mysql:${address}${converted}`));
  }
  for (const parameters of ["ssl=Amazon RDS", 'ssl={"ca":"s3cret"}', "ssl=true&ssl-mode=disabled"]) {
    const isRefusal = ({ message }) => /^database: .*ssl-mode/.test(message) && !message.includes("s3cret");
    assert.throws(() => new Worker({ database: `mysql:${address}?${parameters}`, config }), isRefusal);
  }
});
