// Tests the jobs and ids that the client of 0.1.4 has stored. released/477eae71.json is a dump of its rows. Never edit it.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { env } from "node:process";
import { after, test } from "node:test";
import { URL } from "node:url";

import { defineJob, once } from "outbox-client";
import pg from "pg";
import { z } from "zod";

import { connect } from "./database.js";
import { createWorker } from "./worker-support.js";

const database = env.DATABASE_URL;
const schema = env.OUTBOX_SCHEMA || undefined;
const { conn, isPostgres, query, close } = await connect(database);
if (schema) await query(`SET search_path = ${pg.escapeIdentifier(schema)}`);
const { jobs, processed } = JSON.parse(readFileSync(new URL("released/477eae71.json", import.meta.url), "utf8"));

after(close);

function insert(table, row) {
  const [columns, values] = [Object.keys(row), Object.values(row)];
  const sql = `INSERT INTO ${table} (${columns}) VALUES (${columns.map((_, index) => (isPostgres ? `$${index + 1}` : "?"))})`;
  return isPostgres ? conn.query(sql, values) : conn.prepare(sql).run(values);
}

test("the jobs of 0.1.4 run with unchanged payloads", async (t) => {
  for (const { json, hex, ...row } of jobs) {
    const payload = hex === null ? { payload: json } : { [isPostgres ? "payload_bytes" : "payload"]: Buffer.from(hex, "hex") };
    await insert("outbox_tasks", { queue: "released", ...row, ...payload });
  }
  const received = new Map();
  const record = (job) => void received.set(job.id, job.payload);
  const charge = z.object({ euros: z.number().transform((euros) => euros * 100), due: z.coerce.date() });
  await createWorker(t, { database, schema })
    .worker.handle(defineJob({ queue: "released", type: "plain" }), record)
    .handle(defineJob({ queue: "released", type: "checked", schema: charge }), record)
    .run({ once: true, handleSignals: false });
  assert.deepEqual(jobs.map(({ id }) => received.get(id)), [
    { text: 'é "\0', list: [1, 0.5, null, true] },
    { small: 7, big: 2n ** 63n, huge: 1e21, zero: -0 },
    { at: "2026-10-25T00:30:00.000Z", list: [null] },
    { error: {}, money: {}, bytes: { type: "Buffer", data: [1] } },
    Buffer.from([0, 255]),
    null,
    "7",
    { euros: 4200, due: new Date("2026-10-25T01:30:00Z") },
  ]);
});

test("the ids of 0.1.4 count for every consumer", async () => {
  for (const id of processed) await insert("processed_events", { event_id: id, processed_at: isPostgres ? new Date() : 0 });
  await query("BEGIN");
  for (const consumer of ["billing", "search"]) {
    assert.equal(await once(conn, consumer, "evt-1"), false);
    assert.equal(await once(conn, consumer, 7, { store: "eu" }), false);
    assert.equal(await once(conn, consumer, 7), true);
  }
  await query("ROLLBACK");
});
