// Enqueues into a source, given by a path or a mysql:// URL, with each library.
// clients/tests/test_sources.py has the same calls in Python.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import console from "node:console";
import { argv } from "node:process";

import { defineJob, enqueue, enqueueJob } from "outbox-client";

import { connect } from "./database.js";
import { MYSQL, SQLITE } from "./libraries.js";

const location = argv[2];
const isMysql = location.startsWith("mysql://");
const rollback = new Error("roll back");

async function write(conn, name) {
  const options = { eventType: "Paid", destination: "payments", headers: { tenant: "é" }, idempotencyKey: name };
  const id = await enqueue(conn, "Order", name, { text: "é" }, options);
  assert.ok(id);
  assert.equal(await enqueue(conn, "Order", name, "repeated", options), isMysql ? id : null);
  await enqueue(conn, "Order", name, Buffer.from("{}"));
  await enqueue(conn, "Order", name, Buffer.from([0, 255]), { contentType: "image/png" });
  await enqueue(conn, "Order", name, null);
  await enqueueJob(conn, "mail", "send", "single", { priority: 3, maxRetries: 2 });
  await defineJob({ queue: "mail", type: "send" }).enqueueMany(conn, ["first", "second"]);
  await enqueueJob(conn, "mail", "send", "unique", { uniqueKey: "shared" });
  await enqueueJob(conn, "mail", "send", "delayed", { delay: 86_400 });
  await enqueueJob(conn, "mail", "send", "scheduled", { runAt: new Date(Date.now() + 86_400_000) });
}

const driver = isMysql ? "mysql2 without a pool" : "better-sqlite3";
const { conn, query, close } = await connect(isMysql ? location : `sqlite://${location}`);
await query("BEGIN");
await write(conn, driver);
await query("COMMIT");
await close();
console.log(driver);

for (const [name, open] of Object.entries(isMysql ? MYSQL : SQLITE)) {
  const library = await open(location);
  const writeAll = (tx) => write(library.adapt(tx), name);
  await assert.rejects(library.transaction((tx) => writeAll(tx).then(() => Promise.reject(rollback))), rollback);
  await library.transaction(writeAll);
  await library.close();
  console.log(name);
}
