// Runs each job once, with `drain` or with an engine. clients/tests/drain_or_run.py has the same handler.

import process from "node:process";

import { defineJob, Snooze, Worker } from "outbox-client";
import { drain } from "outbox-client/testing";

import { connect } from "./database.js";

const [mode, database, schema, policy, delayed] = JSON.parse(process.argv[2]);
const worker = new Worker({ database, schema, engine: process.env.OUTBOX_BIN, queues: { mail: { policy } } });

function act({ payload: action, attempt, maxAttempts }) {
  if (action === "snooze") throw new Snooze(3600);
  if (action === "return nothing") return undefined;
  return action === "return too much" ? "x".repeat(65_535) : [action, attempt, maxAttempts];
}

for (const type of ["act", "other"]) worker.handle(defineJob({ queue: "mail", type }), act);
if (mode === "engine") {
  await worker.run({ once: true });
} else {
  const { conn, close } = await connect(database);
  await drain(worker, conn, { delayed });
  await close();
}
