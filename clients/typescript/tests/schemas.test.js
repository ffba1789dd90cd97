// Tests which keys of a payload are stored if its job has a schema. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { env } from "node:process";
import { after, afterEach, beforeEach, test } from "node:test";
import { URL } from "node:url";

import { defineJob, getJob } from "outbox-client";
import * as v from "valibot";
import { z } from "zod";

import { connect } from "./database.js";

const { conn, isPostgres, query, close } = await connect(env.DATABASE_URL);
const schema = env.OUTBOX_SCHEMA || undefined;
const [email, hash] = ["a@example.org", "s3cret"];
const user = z.object({ email: z.string() });

beforeEach(() => query("BEGIN"));
afterEach(() => query("ROLLBACK"));
after(close);

/** Returns what `enqueue` and `enqueueMany` both store. */
async function stored(validator, payload) {
  const job = defineJob({ queue: "mail", type: "welcome", schema: validator });
  const ids = [await job.enqueue(conn, payload, { schema }), ...(await job.enqueueMany(conn, [payload], { schema }))];
  const [single, many] = [await getJob(conn, ids[0], { schema }), await getJob(conn, ids[1], { schema })];
  assert.deepEqual(single.payload, many.payload);
  return single.payload;
}

test("the keys that a schema drops are not stored, and the caller's object keeps them", async () => {
  const row = { email, hash };
  for (const validator of [user, v.object({ email: v.string() })]) assert.deepEqual(await stored(validator, row), { email });
  assert.deepEqual(row, { email, hash });
  const nested = z.object({ users: z.array(user), byId: z.record(z.string(), user), big: z.bigint() });
  const payload = { users: [{ email }, row], byId: { 7: row }, big: 2n ** 63n, ["__proto__"]: row };
  assert.deepEqual(await stored(nested, payload), { users: [{ email }, { email }], byId: { 7: { email } }, big: 2n ** 63n });
  const either = z.array(z.union([user, z.object({ hash: z.string() })]));
  assert.deepEqual(await stored(either, [row, { hash }]), [{ email }, { hash }]);
  assert.deepEqual(await stored(user.loose(), row), row);
});

test("the keys that a transform uses are stored as they were passed", async () => {
  const price = z.object({ euros: z.number(), buyer: user.optional() });
  for (const transform of [
    ({ euros, buyer }) => ({ cents: euros * 100, to: buyer?.email }),
    (input) => ({ wrapped: input }),
    (input) => new Map(Object.entries(input)),
    ({ euros, buyer }) => new URL(`https://example.org/${euros}/${buyer?.email}`),
    ({ euros, buyer }) => `${euros} ${buyer.email}`,
    // These ignore their input, but may use it on another day.
    () => true,
    (input) => (Date.now() < 0 ? input : null),
  ]) {
    const payload = { euros: 42, hash, buyer: { email, hash } };
    assert.deepEqual(await stored(price.transform(transform), payload), { euros: 42, buyer: { email } }, String(transform));
  }
});

test("a key is stored although it equals a default, and dropped although the output is random", async () => {
  const renamed = z.object({ code: z.string().default("EUR") }).transform(({ code }) => ({ currency: code }));
  assert.deepEqual(await stored(renamed, { code: "EUR", hash }), { code: "EUR" });
  assert.deepEqual(await stored(user.extend({ id: z.string().default(randomUUID) }), { email, hash }), { email });
});

test("a value that the schema accepts unseen or passes on is stored whole and unchanged", async () => {
  const checked = z.custom((value) => typeof value.email === "string");
  const changing = z.preprocess((value) => Object.assign(value, { email: "changed" }), user.loose());
  for (const meta of [
    z.any().transform(() => null),
    checked.transform((value) => ({ wrapped: [value] })),
    checked.transform((value) => new Set([value])).readonly(),
    checked.transform(Object.keys),
    changing,
  ]) {
    assert.deepEqual(await stored(z.object({ meta }), { meta: { email, hash }, hash }), { meta: { email, hash } });
  }
});

test("all keys are stored if the schema's output could hide a part of its input", async () => {
  class Recipient {
    #row;
    constructor(row) {
      this.#row = row;
    }
    toString() {
      return this.#row.hash;
    }
  }
  const checked = z.custom((value) => typeof value.email === "string");
  for (const transform of [(row) => new Recipient(row), (row) => () => row, (row) => [globalThis.structuredClone(row)]]) {
    assert.deepEqual(await stored(checked.transform(transform), { email, hash }), { email, hash });
  }
});

test("an async schema's dropped keys are not stored", { skip: !isPostgres }, async () => {
  const renamed = user.transform(async ({ email }) => ({ to: email }));
  for (const validator of [renamed, v.objectAsync({ email: v.string() })]) {
    assert.deepEqual(await stored(validator, { hash, email }), { email });
  }
});

test("a payload is validated once without dropped keys, and twice with them", async () => {
  const validations = async (validator, payload) => {
    let count = 0;
    const counting = z.preprocess((input) => (count++, input), validator);
    await defineJob({ queue: "mail", type: "welcome", schema: counting }).enqueue(conn, payload, { schema });
    return count;
  };
  const columns = Object.fromEntries(Array.from({ length: 500 }, (_, index) => [`column${index}`, index]));
  assert.equal(await validations(user, { email }), 1);
  assert.equal(await validations(user, { email, ...columns }), 2);
  assert.deepEqual(await stored(user.transform(Object.values), { ...columns, email, hash }), { email });
});
