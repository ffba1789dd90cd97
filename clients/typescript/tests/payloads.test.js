// A seeded property test: a payload reaches its handler as `JsonForm` declares, or enqueue refuses it. Set SEED for other payloads.

import assert from "node:assert/strict";
import { Blob, Buffer } from "node:buffer";
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { env, execPath } from "node:process";
import { after, test } from "node:test";
import { fileURLToPath, URL, URLSearchParams } from "node:url";
import { runInNewContext } from "node:vm";

import { defineJob } from "outbox-client";
import { z } from "zod";

import { connect } from "./database.js";
import { createWorker } from "./worker-support.js";

const SEED = env.SEED ?? "1";
const SAMPLES = 500;

// On 25 October 2026, the clocks of this zone show 02:30 at both of these times.
env.TZ = "Europe/Berlin";
const REPEATED_HOUR = ["2026-10-25T00:30:00.000Z", "2026-10-25T01:30:00.000Z"];

const database = env.DATABASE_URL;
// A source needs a separate store.
const config = env.STORE_URL && { store: { url: env.STORE_URL } };
const schema = env.OUTBOX_SCHEMA || undefined;
const { conn, isPostgres, query, close } = await connect(database);

after(close);

let draws = 0;
const random = (count) => createHash("sha256").update(`${SEED} ${draws++}`).digest().readUInt32BE() % count;
const pick = (choices) => choices[random(choices.length)];

class Money {
  #cents = 4200;
  get cents() {
    return this.#cents;
  }
}

class Point {
  x = 1;
  move() {}
}

// A sample has a value, its declared type, and what the handler must receive. `undefined` stands for an omitted value.
const sample = (type, value, received) => ({ type, value, received });
const unchanged = (type, values) => values.map((value) => sample(type, value, value));

const ACCEPTED = [
  ...unchanged("string", ["", "é😀", '"\\\n\0', "\ud800", "12345678901234567890", REPEATED_HOUR[0]]),
  ...unchanged("number", [0, -0, -7, 0.1, 5e-324, 2 ** 53 - 1, 2 ** 53, -1e21, Number.MAX_VALUE]),
  ...unchanged("bigint", [2n ** 53n, -(2n ** 64n)]),
  ...unchanged("boolean", [true, false]),
  ...unchanged("null", [null]),
  ...[...REPEATED_HOUR, "1969-12-31T23:59:59.999Z", "+275760-09-13T00:00:00.000Z"].map((at) => sample("Date", new Date(at), at)),
  sample("bigint", 7n, 7),
  sample("undefined", undefined, undefined),
  sample("symbol", Symbol(), undefined),
  sample("() => void", () => {}, undefined),
  sample("URL", new URL("https://example.org/a"), "https://example.org/a"),
  sample("Buffer", Buffer.from([0, 255]), { type: "Buffer", data: [0, 255] }),
  sample("{ x: number; move(): void }", new Point(), { x: 1 }),
  sample("{ toJSON(): { at: Date } }", { toJSON: () => ({ at: new Date(REPEATED_HOUR[1]) }) }, { at: REPEATED_HOUR[1] }),
  sample("{}", Object.create(null), {}),
  sample("{ empty: {} }", runInNewContext("({ empty: {} })"), { empty: {} }),
];

const REFUSED = [
  ...[NaN, Infinity, Object(NaN), new Date(NaN), runInNewContext("new Date(NaN)"), new Map([[1, 2]]), new Set([1])],
  ...[new Error("a"), Object.assign(new Error("a"), { code: 1 }), /a/, new URLSearchParams("a=1"), new Blob(["a"])],
  ...[[1].values(), Promise.resolve(1), new Float32Array(1), new ArrayBuffer(1), new Money(), { toJSON: () => new Map() }],
].map((value) => ({ value, isRefused: true }));

function generate(depth) {
  const kind = depth === 0 ? "leaf" : pick(["leaf", "tuple", "object", "object"]);
  if (kind === "leaf") return pick(random(12) === 0 ? REFUSED : ACCEPTED);
  const children = Array.from({ length: random(5) }, () => generate(depth - 1));
  const isRefused = children.some((child) => child.isRefused);
  if (kind === "tuple") {
    const [types, values] = ["type", "value"].map((part) => children.map((child) => child[part]));
    return { ...sample(`[${types}]`, values, children.map((child) => child.received ?? null)), isRefused };
  }
  const keys = ["a", "7", "__proto__", 'é "'];
  const entries = (part) => children.map((child, index) => [keys[index], child[part]]);
  const type = `{ ${entries("type").map(([key, type]) => `${JSON.stringify(key)}: ${type}`).join("; ")} }`;
  const received = entries("received").filter(([, value]) => value !== undefined);
  return { ...sample(type, Object.fromEntries(entries("value")), Object.fromEntries(received)), isRefused };
}

const samples = [
  ...[...ACCEPTED, ...REFUSED, ...Array.from({ length: SAMPLES }, () => generate(3))].map(({ type, value, received, isRefused }) => ({
    ...sample(`[${type}]`, [value], [received ?? null]),
    isRefused,
  })),
  sample("Uint8Array", new Uint8Array([0, 255]), Buffer.from([0, 255])),
  sample("void", undefined, null),
  sample("Date", new Date(REPEATED_HOUR[1]), REPEATED_HOUR[1]),
];

test(`a payload arrives in its JSON form or is refused, with the seed ${SEED}`, async (t) => {
  const plain = defineJob({ queue: "payloads", type: "plain" });
  const timed = defineJob({ queue: "payloads", type: "timed", schema: z.object({ at: z.coerce.date(), rest: z.unknown() }) });
  const times = REPEATED_HOUR.map((at) => new Date(at));
  assert.deepEqual(times.map((at) => at.getHours()), [2, 2]);
  const [expected, actual] = [new Map(), new Map()];
  await query("BEGIN");
  for (const { value, received, isRefused } of samples) {
    const enqueue = async (job, payload) => job.enqueue(conn, payload, { schema });
    if (isRefused) await assert.rejects(enqueue(plain, value), /^TypeError: payload: cannot be serialised/);
    else expected.set(await enqueue(plain, value), received);
    if (isRefused || !Array.isArray(value)) continue;
    const at = pick(times);
    expected.set(await enqueue(timed, { at, rest: value, dropped: value }), { at, rest: received });
  }
  await query("COMMIT");
  const record = (job) => void actual.set(job.id, job.payload);
  const { worker } = createWorker(t, { database, schema, config, concurrency: 100 });
  await worker.handle(plain, record).handle(timed, record).run({ once: true, handleSignals: false });
  for (const [id, received] of expected) assert.deepEqual(actual.get(id), received);
});

test(`that form has the type JsonForm, with the seed ${SEED}`, { skip: isPostgres || !!config }, () => {
  const literal = (value) => {
    if (Buffer.isBuffer(value)) return "Buffer.alloc(0)";
    if (Array.isArray(value)) return `[${value.map(literal)}]`;
    if (typeof value !== "object" || value === null) return typeof value === "bigint" ? `${value}n` : JSON.stringify(value);
    return `{ ${Object.entries(value).map(([key, item]) => `[${JSON.stringify(key)}]: ${literal(item)}`)} }`;
  };
  const checks = samples.filter(({ isRefused }) => !isRefused).map(({ type, received }) => `check<JsonForm<${type}>>(${literal(received)});`);
  const path = fileURLToPath(new URL("generated-payloads.mts", import.meta.url));
  const head = ['import type { JsonForm } from "outbox-client";', "declare function check<T>(value: T): void;"];
  writeFileSync(path, [...head, ...checks].join("\n"));
  const options = ["--noEmit", "--strict", "--skipLibCheck", "--ignoreConfig", "--module", "node16", "--lib", "es2022", "--types", "node"];
  const compiler = createRequire(import.meta.url).resolve("typescript/bin/tsc");
  const cwd = fileURLToPath(new URL(".", import.meta.url));
  const { status, stdout } = spawnSync(execPath, [compiler, ...options, path], { cwd, encoding: "utf8" });
  assert.equal(status, 0, stdout);
});
