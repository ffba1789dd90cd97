// Enqueues a job with each library when standard input closes, while clients/tests/test_typescript.py holds the write
// lock of the SQLite file. Each library has its own process, because better-sqlite3 blocks while it waits, and because
// the locks of two copies of SQLite in one process do not exclude each other.

import { fork } from "node:child_process";
import console from "node:console";
import { once } from "node:events";
import process from "node:process";

import { enqueueJob } from "outbox-client";

import { SQLITE } from "./libraries.js";

const [program, path, library] = process.argv.slice(1);

if (library) {
  const { adapt, transaction, close } = await SQLITE[library](path);
  process.send("connected");
  await once(process, "message");
  await transaction(async (tx) => enqueueJob(adapt(tx), "mail", library, {}, { idempotencyKey: library }));
  await close();
} else {
  const writers = Object.keys(SQLITE).map((name) => fork(program, [path, name]));
  for (const writer of writers) writer.on("exit", (code) => code === 0 || process.exit(1));
  await Promise.all(writers.map((writer) => once(writer, "message")));
  console.log("connected");
  await once(process.stdin.resume(), "end");
  for (const writer of writers) writer.send("write");
  console.log("writing");
}
