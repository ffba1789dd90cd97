// Tests a worker that runs job definitions on its own engine. clients/tests/test_typescript.py provides the database.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { env } from "node:process";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { defineJob, enqueueJob, getJob, Permanent, Snooze, Worker, WorkerError } from "outbox-client";
import { reset } from "outbox-client/testing";
import pg from "pg";
import { z } from "zod";

import { connect } from "./database.js";
import { createWorker, until } from "./worker-support.js";

const database = env.DATABASE_URL;
const schema = env.OUTBOX_SCHEMA || undefined;
const { conn, isPostgres, query, close } = await connect(database, { pooled: true });
if (schema) await query(`SET search_path = ${pg.escapeIdentifier(schema)}`);
const commonjs = createRequire(import.meta.resolve("outbox-client"))("./cjs/index.js");
const inState = (id, state) =>
  until(async () => {
    const job = await getJob(conn, id);
    return job.state === state && job;
  });
const rejects = (create, pattern) => assert.throws(create, ({ stack }) => pattern.test(stack) && !/s3cret/.test(stack));

after(close);

test("one worker runs the definitions of several queues through its middleware", async (t) => {
  const add = defineJob({ queue: "math", type: "add", schema: z.object({ to: z.coerce.number() }) });
  const echo = commonjs.defineJob({ queue: "text", type: "echo" });
  const slow = defineJob({ queue: "text", type: "slow", timeout: 0.2 });
  const reject = defineJob({ queue: "text", type: "reject" });
  const { worker, log, logged, run } = createWorker(t, { database, schema, queue: "plain", timeout: 600 });
  worker
    .use(async (job, next) => (job.eventType === "add" ? [job.payload.to, await next()] : next()))
    .use(async (job, next) => (job.eventType === "add" ? (await next()) * 10 : next()))
    .handle(add, (job) => job.payload.to + 1)
    .handle(echo, (job) => job.payload)
    .handle(slow, (job) => sleep(600_000, undefined, { signal: job.signal }))
    .handle(reject, () => Promise.reject(new commonjs.Permanent("no such user")))
    .handler("secret", () => "s3cret");
  const running = run();
  const resultOf = async (id) => (await inState(await id, "completed")).result;
  const errorOf = async (id, state = "retrying") => (await inState(await id, state)).error;

  assert.deepEqual(await resultOf(add.enqueue(conn, { to: "41" })), [41, 420]);
  assert.equal(await resultOf(echo.enqueue(conn, "é")), "é");
  assert.equal(await resultOf(enqueueJob(conn, "plain", "secret", {})), null);
  assert.equal(await errorOf(slow.enqueue(conn, {})), "timed out after 0.2s");
  assert.equal(await errorOf(reject.enqueue(conn, {}), "failed"), "no such user");
  assert.match(await errorOf(enqueueJob(conn, "math", "add", { to: "s3cret" })), /^TypeError: payload\.to(?!.*s3cret)/);

  const unknown = await enqueueJob(conn, "math", "subtract", {});
  await logged(/unknown type/);
  assert.equal((await inState(unknown, "waiting")).attempts, 0);
  await query("BEGIN");
  const old = await enqueueJob(conn, "math", "divide", {});
  await query(`UPDATE outbox_tasks SET created_at = ${isPostgres ? "'2020-01-01'" : 1e12} WHERE id = '${old}'`);
  await query("COMMIT");
  assert.match(await errorOf(old), /no handler for job type "divide"/);

  worker.stop();
  await running;
  const done = log.filter(({ level }) => level === "info").map(({ message, queue }) => `${message} ${queue}`);
  assert.deepEqual(done, ["job done math", "job done text", "job done plain"]);
});

test("a copy or a proxy of a job has the signal of that job", async (t) => {
  const definition = defineJob({ queue: "copies", type: "copy" });
  const { worker, run } = createWorker(t, { database, schema, concurrency: 2 });
  const signals = new Set();
  worker.handle(definition, (job) => {
    signals.add(job.signal);
    const copies = [{ ...job }, new Proxy(job, {}), Object.create(job)];
    return copies.every(({ signal, cancelled }) => signal === job.signal && cancelled === false);
  });
  const ids = await definition.enqueueMany(conn, [1, 2]);
  const running = run();
  for (const id of ids) assert.equal((await inState(id, "completed")).result, true);
  assert.equal(signals.size, 2);
  worker.stop();
  await running;
});

test("a result is stored whole, or reading it throws", async (t) => {
  const cycle = { s3cret: [] };
  cycle.s3cret.push(cycle);
  const largest = `${"é".repeat(16_383)}${"\\".repeat(16_384)}`;
  const results = [
    [largest],
    ["result not stored: a handler's own text"],
    [`${largest}a`, /it has 65537 bytes, but at most 65536/],
    [{ error: new Error("s3cret") }, /a value of type Error/],
    [cycle, /a cycle/],
    [{ toJSON: () => assert.fail("s3cret") }, /toJSON/],
  ];
  const [returning, acking] = ["return", "ack"].map((type) => defineJob({ queue: "results", type }));
  const indexes = [...results.keys()];
  const ids = [...(await returning.enqueueMany(conn, indexes)), ...(await acking.enqueueMany(conn, indexes))];
  const other = await connect(database);
  t.after(other.close);
  const { worker, log } = createWorker(t, { database, schema });
  const ack = async (job) => {
    await other.query("BEGIN");
    await job.ack(other.conn, { result: results[job.payload][0] });
    await other.query("COMMIT");
  };
  worker.handle(returning, (job) => results[job.payload][0]).handle(acking, ack);
  await worker.run({ once: true, handleSignals: false });
  for (const id of ids) {
    const job = await getJob(conn, id);
    const [result, cause] = results[job.payload];
    assert.equal({ ...job }.state, "completed");
    if (!cause) assert.equal(job.result, result);
    else rejects(() => job.result, new RegExp(`result not stored: .*${cause.source}`));
  }
  assert.equal(log.filter(({ message }) => message === "cannot store a job's result").length, 8);
});

test("an ack in a transaction uses the worker's schema", async (t) => {
  const book = defineJob({ queue: "ledger", type: "book" });
  const { worker, run } = createWorker(t, { database, schema });
  const other = await connect(database);
  t.after(other.close);
  const id = await book.enqueue(conn, {});
  worker.handle(book, async (job) => {
    worker.stop();
    await other.query("BEGIN");
    await job.ack(other.conn);
    await other.query("COMMIT");
  });
  await run();
  assert.equal((await getJob(conn, id)).state, "completed");
});

test("schedules fire, and only a declared policy replaces the stored one", async (t) => {
  const tick = defineJob({ queue: "ticks", type: "tick", schema: z.object({ full: z.boolean() }) });
  const firstJob = async (config, prepare) => {
    const { worker, run } = createWorker(t, { database, schema, ...config });
    let first;
    await prepare(worker.handle(tick, (job) => void ((first ??= job), worker.stop())));
    await run();
    return [first.maxAttempts, first.payload];
  };
  const queues = { ticks: { policy: { max_retries: 17 } } };
  const enqueue = () => tick.enqueue(conn, { full: false });
  assert.deepEqual(await firstJob({ queues }, enqueue), [18, { full: false }]);
  const schedule = (worker) => worker.schedule(tick, "* * * * * *", { payload: { full: true, dropped: "s3cret" } });
  assert.deepEqual(await firstJob({}, schedule), [18, { full: true }]);
  assert.doesNotMatch(JSON.stringify(await query("SELECT payload FROM outbox_tasks WHERE queue = 'ticks'")), /s3cret/);
  assert.equal((await firstJob({ queues: { ticks: { policy: {} } } }, enqueue))[0], 18);
  await assert.rejects(
    firstJob({}, (worker) => worker.schedule(tick, "0 0 * * *")),
    /schedule "tick": payload\.full/,
  );
});

test("a dead letter blocks its key until reset deletes it", async (t) => {
  const step = defineJob({ queue: "steps", type: "step" });
  const runOnce = async (...payloads) => {
    const ran = [];
    const { worker } = createWorker(t, { database, schema });
    worker.handle(step, ({ payload }) => {
      ran.push(payload);
      if (payload === "broken") throw new Permanent("gone");
    });
    for (const payload of payloads) await step.enqueue(conn, payload, { key: ["Order", 7] });
    await worker.run({ once: true, handleSignals: false });
    return ran;
  };
  assert.deepEqual(await runOnce("broken", "blocked"), ["broken"]);
  await reset(conn, { schema });
  assert.deepEqual(await query("SELECT queue FROM outbox_blocked_keys"), []);
  assert.deepEqual(await runOnce("next"), ["next"]);
});

test("reset deletes the claim of a running job", async (t) => {
  const step = defineJob({ queue: "claims", type: "step" });
  await step.enqueue(conn, {}, { key: ["Order", 7] });
  const claims = [];
  const { worker, run } = createWorker(t, { database, schema });
  worker.handle(step, async () => {
    worker.stop();
    claims.push((await query("SELECT queue FROM outbox_claims")).length);
    await reset(conn);
    claims.push((await query("SELECT queue FROM outbox_claims")).length);
  });
  await run();
  assert.deepEqual(claims, [1, 0]);
});

test("more outcomes than fit into one request are all recorded", async (t) => {
  const config = { database, schema, queue: "bulk", queues: { bulk: { concurrency: 150 } }, storeResults: true };
  const { worker, run } = createWorker(t, config);
  await query("BEGIN");
  for (let index = 0; index < 150; index++) await enqueueJob(conn, "bulk", "burst", index);
  await query("COMMIT");
  let started = 0;
  const { promise: allStarted, resolve: release } = Promise.withResolvers();
  worker.handler("burst", async ({ payload }) => {
    if (++started === 150) release(worker.stop());
    await allStarted;
    if (payload % 3 === 0) return "stored";
    throw new Error(`failed query ${"€".repeat(20_000)}`, { cause: new AggregateError([new Error("refused")]) });
  });
  await run();
  const count = async (where) => (await query(`SELECT id FROM outbox_tasks WHERE queue = 'bulk' AND ${where}`)).length;
  assert.equal(await count(`receipt = '"stored"'`), 50);
  assert.equal(await count("last_error LIKE 'Error: failed query %; caused by Error: refused'"), 100);
});

test("stop resolves after the shutdown, and immediately in a handler", async (t) => {
  const job = defineJob({ queue: "stops", type: "stop" });
  const { worker, run } = createWorker(t, { database, schema, grace: 600 });
  const events = [];
  worker.handle(job, async () => {
    await sleep(0);
    await worker.stop();
    events.push("handler");
    await until(() => events.includes("stopping"));
  });
  const id = await job.enqueue(conn, {});
  void run().then(() => events.push("run"));
  await until(() => events.length > 0);
  events.push("stopping");
  await worker.stop();
  assert.deepEqual(events, ["handler", "stopping", "run"]);
  assert.equal((await getJob(conn, id)).state, "completed");

  const failing = createWorker(t, { database, engine: "/missing" });
  const error = assert.rejects(failing.worker.handle(job, String).run(), WorkerError);
  await Promise.all([failing.worker.stop(), error]);
});

test("with once, the worker runs the jobs that handlers enqueue in any queue, and then stops", async (t) => {
  const [ping, pong] = ["ping", "pong"].map((queue) => defineJob({ queue, type: "hit" }));
  const broken = defineJob({ queue: "ping", type: "broken" });
  const queues = { ping: { policy: { retry: { initial: "1h" } } } };
  const { worker } = createWorker(t, { database, schema, queues, concurrency: 2 });
  const hits = [];
  const hit = (next) => async ({ payload }) => {
    hits.push(payload);
    if (payload < 5) await next.enqueue(conn, payload + 1);
    // The other queue must be claimed again before any outcome is recorded.
    if (payload === 1) await until(() => hits.includes(2));
  };
  worker.handle(ping, hit(pong)).handle(pong, hit(ping)).handle(broken, () => assert.fail("broken"));
  const [retrying, delayed] = [await broken.enqueue(conn, {}), await pong.enqueue(conn, 99, { delay: 3600 })];
  await ping.enqueue(conn, 0);
  await worker.run({ once: true, handleSignals: false });
  assert.deepEqual(hits, [0, 1, 2, 3, 4, 5]);
  assert.deepEqual([(await getJob(conn, retrying)).state, (await getJob(conn, delayed)).state], ["retrying", "waiting"]);
});

test("with once, the worker waits for a rate limit, and logs only a dead letter as an error", async (t) => {
  const job = defineJob({ queue: "limited", type: "fail" });
  const policy = { rate_limit: "2/s", rate_burst: 1, retry: { initial: "1h" } };
  const { worker, log } = createWorker(t, { database, schema, queues: { limited: { policy } } });
  for (const maxRetries of [1, 1, 0]) await job.enqueue(conn, {}, { maxRetries });
  await worker.handle(job, () => assert.fail("broken")).run({ once: true, handleSignals: false });
  const failures = log.filter(({ message }) => message === "job failed");
  assert.deepEqual(failures.map(({ level }) => level), ["warn", "warn", "error"]);
});

test("the engine serves metrics and health checks", async (t) => {
  const job = defineJob({ queue: "probes", type: "probe" });
  const metrics = `127.0.0.1:${env.FREE_PORT}`;
  const { worker } = createWorker(t, { database, schema, metrics });
  const status = async (path) => (await globalThis.fetch(`http://${metrics}/${path}`).catch(() => undefined))?.status;
  worker.handle(job, async () => {
    for (const path of ["metrics", "livez", "readyz"]) await until(async () => (await status(path)) === 200);
  });
  const id = await job.enqueue(conn, {});
  await worker.run({ once: true, handleSignals: false });
  assert.equal((await getJob(conn, id)).state, "completed");
});

test("the engine connects with the URLs that only pg has", { skip: !isPostgres }, async (t) => {
  const job = defineJob({ queue: "urls", type: "connect" });
  const [{ directory, port, name }] = await query(`SELECT current_setting('unix_socket_directories') AS directory,
    current_setting('port') AS port, current_database() AS name`);
  const saved = { ...env };
  t.after(() => ["PGPORT", "PGUSER"].forEach((key) => (key in saved ? (env[key] = saved[key]) : delete env[key])));
  Object.assign(env, { PGPORT: port, PGUSER: "postgres" });
  for (const url of [
    database.replace(/^\w+/, "pg"),
    `socket:${directory}?db=${name}&encoding=utf8`,
    `socket://postgres:s3cret@${directory}?db=${name}`,
    `${directory} ${name}`,
  ]) {
    const id = await job.enqueue(conn, {});
    await createWorker(t, { database: url, schema }).worker.handle(job, String).run({ once: true, handleSignals: false });
    assert.equal((await getJob(conn, id)).state, "completed", url);
  }
});

test("a schedule warns that it cannot use its definition's priority", (t) => {
  const { worker, log } = createWorker(t, { database });
  for (const priority of [0, 1]) worker.schedule(defineJob({ queue: "a", type: `p${priority}`, priority }), "0 0 * * *");
  assert.deepEqual(log.map(({ level, type }) => [level, type]), [["warn", "p1"]]);
});

test("the error classes of both builds match each other, but not a subclass", () => {
  class Gone extends Permanent {}
  assert.notEqual(commonjs.Snooze, Snooze);
  assert.ok(new commonjs.Snooze(1) instanceof Snooze && new WorkerError() instanceof commonjs.WorkerError);
  assert.ok(new Gone() instanceof Gone && new Gone() instanceof commonjs.Permanent);
  assert.ok(!(new Permanent() instanceof Gone || new Snooze(1) instanceof Permanent || null instanceof Permanent));
});

test("a wrong option is rejected with its name and without secrets", async (t) => {
  const [url, job] = ["http://127.0.0.1:9466", defineJob({ queue: "mail", type: "welcome" })];
  for (const [config, pattern] of [
    [{ database: undefined }, /database: is missing/],
    [{ database: "oracle://user:s3cret@127.0.0.1/shop" }, /database: must be like/],
    [{ database: "mysql://user:s3cret@127.0.0.1/shop" }, /config\.store\.url: is missing/],
    [{ database: "host=127.0.0.1 password=s3cret" }, /database: must be like/],
    [{ url, metrics: "127.0.0.1:9467" }, /metrics: needs the option database/],
    [{ database, url }, /url: cannot be combined/],
    [{ database, token: "s3cret" }, /token: /],
    [{ database: "app.db", schema: "jobs" }, /schema: is only for PostgreSQL/],
    [{ database: "postgres:///shop", schema: "*", config: { store: { url: "s3cret" } } }, /schema: must name one schema/],
    [{ database, queues: { mail: { concurrency: 0 } } }, /queues\.mail\.concurrency: /],
    [{ url, queues: { mail: { policy: {} } } }, /policy: needs the option database/],
  ]) {
    rejects(() => new Worker(config), pattern);
  }
  rejects(() => new Worker({ url }).handler("welcome", String), /queue: is missing/);
  rejects(() => new Worker({ url }).handle("welcome", String), /definition: /);
  rejects(() => new Worker({ url }).schedule(job, "* * * * *"), /needs the option database/);
  rejects(() => new Worker({ database }).schedule(job, "0 1 * * *").schedule(job, "0 2 * * *"), /name: /);
  const { worker, run } = createWorker(t, { database, queues: { mial: { concurrency: 2 } } });
  worker.handle(job, String);
  await assert.rejects(run(), /queues\.mial: has no handlers/);
  await assert.rejects(createWorker(t, { database: ":memory:" }).worker.handle(job, String).run(), /database: .*in-memory/);
});

test("only the handler's success completes a job, whatever its middleware does", async (t) => {
  const lateCalls = [];
  const notCalled = "Error: a middleware returned without calling next(); call it, or throw Snooze to postpone the job";
  // Each middleware has the job's outcome after a handler that succeeds, and after one that fails.
  const styles = [
    [(next) => next(), "handler", "Error: broken"],
    [(next) => void next(), "handler", "Error: broken"],
    [(next) => (next(), sleep(20)), "handler", "Error: broken"],
    [(next) => void next().catch(String), "handler", "Error: broken"],
    [(next) => next().catch(() => "own"), "handler", "Error: broken"],
    [(next) => Promise.race([next(), "own"]), "own", "Error: broken"],
    [(next) => next().catch(next), "handler", "second run"],
    [(next) => next().catch(() => Promise.reject(new Permanent("own"))), "handler", "own"],
    [() => Promise.reject(new Snooze(3600)), "waiting", "waiting"],
    [() => "own", notCalled, notCalled],
    [(next) => void lateCalls.push(next), notCalled, notCalled],
  ];
  const job = defineJob({ queue: "styles", type: "style", maxRetries: 0 });
  const ids = await job.enqueueMany(conn, styles.flatMap((_, style) => [{ style, fails: false }, { style, fails: true }]));
  const started = new Set();
  await createWorker(t, { database, schema })
    .worker.use(({ payload }, next) => styles[payload.style][0](next))
    .handle(job, async ({ id, payload }) => {
      if (started.has(id)) return "second run";
      started.add(id);
      await sleep(1);
      if (payload.fails) throw new Error("broken");
      return "handler";
    })
    .run({ once: true, handleSignals: false });
  const outcomes = [];
  for (const id of ids) {
    const { result, error, state } = await getJob(conn, id);
    outcomes.push(result ?? error ?? state);
  }
  assert.deepEqual(outcomes, styles.flatMap(([, ...expected]) => expected));
  for (const next of lateCalls) await assert.rejects(next(), /after its middleware had returned/);
  assert.ok(!started.has(ids.at(-1)));
});

test("a schedule that is deleted with its queue counts as removed", async (t) => {
  const [kept, deleted] = ["kept", "deleted"].map((queue) => defineJob({ queue, type: queue }));
  const create = () => createWorker(t, { database, schema }).worker.handle(kept, String);
  await create().handle(deleted, String).schedule(deleted, "0 0 1 1 *").run({ once: true, handleSignals: false });
  await create().run({ once: true, handleSignals: false });
  const [{ state }] = await query("SELECT CAST(state AS text) AS state FROM outbox_schedules WHERE name = 'deleted'");
  assert.ok(JSON.parse(state).removed_at);
});
