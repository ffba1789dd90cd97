// Enqueues into a source, given by its URL, with each library.
// clients/tests/test_sources.py has the same calls in Python.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import console from "node:console";
import { argv } from "node:process";

import { defineJob, enqueue, enqueueJob } from "outbox-client";

import { connect } from "./database.js";
import { librariesFor } from "./libraries.js";

const url = argv[2];
const { libraries, location } = librariesFor(url);
const rollback = new Error("roll back");

async function write(conn, name) {
  const options = { eventType: "Paid", destination: "payments", headers: { tenant: "é" }, idempotencyKey: name };
  const id = await enqueue(conn, "Order", name, { text: "é" }, options);
  assert.ok(id);
  assert.equal(await enqueue(conn, "Order", name, "repeated", options), url.startsWith("sqlite://") ? null : id);
  await enqueue(conn, "Order", name, Buffer.from("{}"));
  await enqueue(conn, "Order", name, Buffer.from([0, 255]), { contentType: "image/png" });
  await enqueue(conn, "Order", name, null);
  await enqueueJob(conn, "mail", "send", "single", { priority: 3, maxRetries: 2 });
  await defineJob({ queue: "mail", type: "send" }).enqueueMany(conn, ["first", "second"]);
  await enqueueJob(conn, "mail", "send", "unique", { uniqueKey: "shared" });
  await enqueueJob(conn, "mail", "send", "delayed", { delay: 86_400 });
  await enqueueJob(conn, "mail", "send", "scheduled", { runAt: new Date(Date.now() + 86_400_000) });
}

const driver = "the plain driver";
const { conn, query, close } = await connect(url);
await query("BEGIN");
await write(conn, driver);
await query("COMMIT");
await close();
console.log(driver);

for (const [name, open] of libraries) {
  const library = await open(location);
  const writeAll = (tx) => write(library.adapt(tx), name);
  await assert.rejects(library.transaction((tx) => writeAll(tx).then(() => Promise.reject(rollback))), rollback);
  await library.transaction(writeAll);
  await library.close();
  console.log(name);
}
