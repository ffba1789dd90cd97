// Tests how a worker supervises its engine and shares its process. The scenarios that also apply to the Python worker
// are in clients/tests/test_worker_engine.py.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process, { env } from "node:process";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";

import Database from "better-sqlite3";
import { defineJob, getJob, migrate, WorkerError } from "outbox-client";

import { createWorker, until } from "./worker-support.js";

const job = defineJob({ queue: "mail", type: "welcome" });

/** Returns a database, and a script that records its process id and then becomes the engine. */
async function createSite(t) {
  const directory = mkdtempSync(join(tmpdir(), "outbox 100%? "));
  const [database, engine] = [join(directory, "app.db"), join(directory, "engine")];
  const db = new Database(database, { timeout: 30_000 });
  t.after(() => (db.close(), rmSync(directory, { recursive: true })));
  await migrate(db);
  const setScript = (text) => writeExecutable(engine, `#!/bin/sh\necho $$ >"$0.pid"\n${text}\n`);
  setScript(`exec '${env.OUTBOX_BIN}' "$@"`);
  const pid = () => Number(readFileSync(`${engine}.pid`, "utf8"));
  const completed = (id) => until(() => getJob(db, id).state === "completed");
  return { db, config: { database, engine }, setScript, pid, completed };
}

/**
 * Writes the file in another process. If this one opened it, a child that another test's worker is starting could
 * inherit the descriptor, and running the file would fail with ETXTBSY.
 */
function writeExecutable(path, text) {
  execFileSync("sh", ["-c", 'printf %s "$1" >"$0" && chmod +x "$0"', path, text]);
}

const isRunning = (pid) => existsSync(`/proc/${pid}`);

/** Waits for the stop, because all threads keep running until one is scheduled to handle SIGSTOP. */
async function freeze(pid) {
  const isStopped = (thread) => {
    try {
      return readFileSync(`/proc/${pid}/task/${thread}/status`, "utf8").includes("State:\tT");
    } catch {
      return false; // The thread has ended, so the next listing omits it.
    }
  };
  process.kill(pid, "SIGSTOP");
  await until(() => readdirSync(`/proc/${pid}/task`).every(isStopped));
}

// Nothing here depends on the database that the run provides, so one run is enough.
describe("the engine", { concurrency: true, skip: !env.DATABASE_URL.startsWith("sqlite:") }, () => {
  test("is replaced if it freezes, and cannot hold up a shutdown", async (t) => {
    const site = await createSite(t);
    const { worker, logged, run } = createWorker(t, site.config);
    const frozen = [];
    const freezeEngine = () => {
      frozen.push(site.pid());
      return freeze(frozen.at(-1));
    };
    worker.handle(job, freezeEngine);
    const running = run();
    await site.completed(job.enqueue(site.db, {}));
    assert.equal((await logged(/restarting it/)).cause, "it stopped responding");
    await freezeEngine();
    worker.stop();
    await running;
    assert.deepEqual(frozen.map(isRunning), [false, false]);
  });

  test("fails the worker if it cannot be restarted", async (t) => {
    const site = await createSite(t);
    const { worker, log, run } = createWorker(t, site.config);
    worker.handle(job, () => {
      site.setScript("echo 'out of memory' >&2; exit 3");
      process.kill(site.pid(), "SIGKILL");
    });
    job.enqueue(site.db, {});
    await assert.rejects(run(), /WorkerError: cannot restart the engine: .* exited with code 3/);
    assert.ok(log.some(({ message, source }) => message === "out of memory" && source === "engine"));
  });

  test("can be stopped while it waits for the database", async (t) => {
    const site = await createSite(t);
    const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    t.after(() => server.close());
    await once(server, "listening");
    const database = `postgresql+asyncpg://user:s3cret@127.0.0.1:${server.address().port}/shop?schema=jobs`;
    const { worker, log, run } = createWorker(t, { ...site.config, database });
    worker.handle(job, String);
    const running = run();
    await until(() => log.some(({ level, source }) => level === "warn" && source === "engine"));
    worker.stop();
    await running;
    assert.ok(!isRunning(site.pid()));
    assert.doesNotMatch(JSON.stringify(log), /s3cret/);
  });

  test("explains why it cannot start", async (t) => {
    const site = await createSite(t);
    for (const [config, pattern, script] of [
      [{ queues: { mail: { policy: { max_retrys: 1 } } } }, /max_retrys/],
      [{ database: "postgres://user:s3cret@127.0.0.1:port/shop" }, /url/i],
      [{ engine: dirname(site.config.engine) }, /is not an executable file/],
      [{}, /is too old/, "exit 2"],
      [{}, /does not use version 1 of the engine protocol/, "echo hello; exec cat >/dev/null"],
    ]) {
      if (script) site.setScript(script);
      const { worker, log, run } = createWorker(t, { ...site.config, ...config });
      worker.handle(job, String);
      const error = await run().catch((error) => error);
      assert.ok(error instanceof WorkerError);
      assert.match(error.message, pattern);
      assert.equal(log.at(-1).cause, error.message);
      assert.doesNotMatch(JSON.stringify(log), /s3cret/);
    }
  });

  test("is restarted, and a finished job is acked, while a handler blocks the event loop", async (t) => {
    const site = await createSite(t);
    const [first, second] = [job.enqueue(site.db, "first"), job.enqueue(site.db, "second")];
    // The other tests share this event loop, so the handler must block in a process of its own.
    const source = `
      import { Worker, getJob } from "outbox-client";
      import Database from "better-sqlite3";
      import { readFileSync } from "node:fs";
      const config = ${JSON.stringify({ ...site.config, queue: "mail", concurrency: 2 })};
      const [worker, db] = [new Worker(config), new Database(config.database, { timeout: 30_000 })];
      worker.handler("welcome", ({ payload }) => {
        if (payload === "first") return void process.kill(Number(readFileSync(config.engine + ".pid")), "SIGKILL");
        const pause = new Int32Array(new SharedArrayBuffer(4));
        while (getJob(db, "${first}").state !== "completed") Atomics.wait(pause, 0, 0, 20);
        worker.stop();
      });
      await worker.run();`;
    const { child } = startProgram(t, source);
    await site.completed(second);
    assert.equal(await until(() => child.exitCode !== null && String(child.exitCode)), "0");
  });

  test("outlives a duplicated signal, which the host also receives, but not a later one", async (t) => {
    const site = await createSite(t);
    job.enqueue(site.db, {});
    const source = `
      import { Worker } from "outbox-client";
      let signals = 0;
      process.on("SIGINT", () => {
        console.log("host", ++signals);
        if (signals === 1) process.kill(process.pid, "SIGINT");
        // The worker ends its window for duplicates in an immediate. After a stall, both timers fire before that.
        if (signals === 2) setTimeout(() => setImmediate(() => console.log("still running")), 1000);
      });
      const worker = new Worker(${JSON.stringify({ ...site.config, queue: "mail", grace: 600 })});
      await worker.handler("welcome", () => new Promise(() => process.kill(process.pid, "SIGINT"))).run();`;
    const { child, output } = startProgram(t, source);
    await until(() => output().includes("still running") || child.exitCode !== null);
    child.kill("SIGINT");
    await until(() => child.exitCode !== null && child.stdout.closed);
    assert.deepEqual([child.exitCode, output()], [130, "host 1\nhost 2\nstill running\nhost 3\n"]);
  });

  for (const signal of ["SIGTERM", "SIGUSR2"]) {
    test(`finishes its job after ${signal}, which ends a process with a server after its clean-up`, async (t) => {
      const site = await createSite(t);
      const id = job.enqueue(site.db, {});
      // The clean-up outlasts the 10 seconds that the worker waits in any case. The endless loop is no part of it.
      const source = `
        import { createServer } from "node:net";
        import { setTimeout as sleep } from "node:timers/promises";
        import { Worker } from "outbox-client";
        createServer().listen(0, "127.0.0.1");
        void (async () => { for (;;) await sleep(100); })();
        const worker = new Worker({ ...${JSON.stringify(site.config)}, queue: "mail", onLog() {} });
        await worker.handler("welcome", () => process.kill(process.pid, "${signal}")).run();
        process.kill(process.pid, "SIGUSR2"); // nodemon does this when the engine has exited.
        for (const milliseconds of [1, 10_000, 500]) await sleep(milliseconds);
        console.log("cleaned up");`;
      const { child, output } = startProgram(t, source);
      await until(() => child.stdout.closed && (child.signalCode || child.exitCode !== null));
      assert.deepEqual([child.signalCode, output(), getJob(site.db, id).state], [signal, "cleaned up\n", "completed"]);
    });
  }

  test("leaves SIGUSR2, and the end of the process, to an application that listens for the signal", async (t) => {
    const site = await createSite(t);
    for (const signal of ["SIGUSR2", "SIGUSR2", "SIGTERM"]) job.enqueue(site.db, signal);
    const source = `
      import { once } from "node:events";
      import { Worker } from "outbox-client";
      const worker = new Worker({ ...${JSON.stringify(site.config)}, queue: "mail", onLog() {} });
      await worker.handler("welcome", async ({ payload }) => {
        await Promise.all([once(process, payload), process.kill(process.pid, payload)]);
        console.log(payload);
      }).run();
      setTimeout(() => console.log("still running"), 10_500);`;
    const { child, output } = startProgram(t, source);
    await until(() => child.stdout.closed && (child.signalCode || child.exitCode !== null));
    assert.deepEqual([child.exitCode, output()], [0, "SIGUSR2\nSIGUSR2\nSIGTERM\nstill running\n"]);
  });

  test("has its job run however long the payload takes to decode", async (t) => {
    const site = await createSite(t);
    job.enqueue(site.db, "slow to decode");
    // A job may wait for 3 seconds under this lease.
    const source = `
      import { Worker } from "outbox-client";
      const { parse } = JSON;
      JSON.parse = (text) => {
        if (text.includes("slow to decode")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
        return parse(text);
      };
      const onWarning = (message, { source }) => source || (console.log(message), worker.stop());
      const worker = new Worker({ ...${JSON.stringify(site.config)}, queue: "mail", lease: 9, onLog() {}, onWarning });
      await worker.handler("welcome", () => (console.log("ran"), worker.stop())).run();`;
    assert.equal(await outputOf(t, source), "ran\n");
  });

  test("is claimed from by a thread without the preloads of NODE_OPTIONS", async (t) => {
    const site = await createSite(t);
    const preload = `${site.config.engine}.cjs`;
    writeFileSync(preload, 'require("node:fs").writeSync(1, "preloaded\\n");');
    const source = `
      import { Worker } from "outbox-client";
      await new Worker({ ...${JSON.stringify(site.config)}, queue: "mail" }).handler("a", String).run({ once: true });`;
    assert.equal(await outputOf(t, source, { env: { ...env, NODE_OPTIONS: `--require "${preload}"` } }), "preloaded\n");
  });

  test("runs jobs under node --watch", async (t) => {
    const site = await createSite(t);
    const directory = mkdtempSync(join(dirname(fileURLToPath(import.meta.url)), "watched-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const script = join(directory, "worker.mjs");
    writeFileSync(script, `
      import { Worker } from "outbox-client";
      const worker = new Worker({ ...${JSON.stringify(site.config)}, queue: "mail", onLog() {} });
      await worker.handler("welcome", () => console.log("ran")).run({ once: true });`);
    job.enqueue(site.db, {});
    const { output } = watch(t, spawn(process.execPath, ["--watch", script], { stdio: ["ignore", "pipe", "inherit"] }));
    await until(() => output().includes("Completed"));
    assert.match(output(), /^ran/);
  });

  test("refuses the schedule of another service, even if both run the same path", async (t) => {
    const site = await createSite(t);
    const directory = mkdtempSync(join(dirname(fileURLToPath(import.meta.url)), "service-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const script = join(directory, "dist/worker.mjs");
    mkdirSync(dirname(script));
    writeFileSync(script, `
      import { defineJob, Worker } from "outbox-client";
      const cleanup = defineJob({ queue: process.argv[2], type: "cleanup" });
      const worker = new Worker({ ...${JSON.stringify(site.config)}, onLog() {} }).schedule(cleanup, "* * * * * *");
      await worker.handle(cleanup, () => console.log("ran")).run().catch((error) => console.log(String(error)));`);
    const startService = async (name) => {
      writeFileSync(join(directory, "package.json"), JSON.stringify({ name }));
      return until(watch(t, spawn(process.execPath, [script, name], { stdio: ["ignore", "pipe", "inherit"] })).output);
    };
    assert.match(await startService("billing"), /^ran/);
    const refusal = /^WorkerError: .*the schedule "cleanup" belongs to the application billing .*; pass another name/;
    assert.match(await startService("search"), refusal);
  });

  test("comes from PATH if the packaged one cannot run, and the errors give a remedy that exists", async (t) => {
    const site = await createSite(t);
    const cwd = mkdtempSync(join(tmpdir(), "outbox-"));
    t.after(() => rmSync(cwd, { recursive: true }));
    const client = join(cwd, "node_modules/outbox-client");
    cpSync(fileURLToPath(import.meta.resolve("outbox-client")).replace(/dist.index\.js$/, ""), client, { recursive: true });
    const [packaged, built] = [join(cwd, `node_modules/outbox-engine-${process.platform}-${process.arch}/bin`), join(cwd, "bin")];
    for (const directory of [packaged, built]) mkdirSync(directory, { recursive: true });
    writeExecutable(join(built, "outbox"), `#!/bin/sh\nexec '${env.OUTBOX_BIN}' "$@"`);
    const run = (PATH, platform = process.platform, arch = process.arch) => {
      const source = `
        Object.defineProperty(process, "platform", { value: "${platform}" });
        Object.defineProperty(process, "arch", { value: "${arch}" });
        const { Worker } = await import("outbox-client");
        const worker = new Worker({ database: ${JSON.stringify(site.config.database)}, queue: "mail", onLog() {} });
        console.log(await worker.handler("a", String).run({ once: true }).then(() => "done", String));`;
      return outputOf(t, source, { cwd, env: { ...env, PATH } });
    };
    writeExecutable(join(packaged, "outbox"), "#!/missing/loader\n");
    assert.equal(await run(`${packaged}:${built}`), "done\n");
    writeExecutable(join(packaged, "outbox"), "#!/bin/sh\necho GLIBC_2.28 not found >&2; exit 1");
    assert.match(await run(packaged), /cannot run on linux-.* \(GLIBC_2.28 not found\).*build outbox from source/);
    assert.match(await run("", "darwin", "x64"), /releases have none for darwin-x64; build outbox from source/);
    assert.match(await run("", "darwin", "arm64"), /install the file outbox-engine-darwin-arm64-VERSION.tgz/);
    assert.match(await run("", "win32"), /releases have none for win32-\w+; run the worker in WSL/);
    rmSync(join(client, "dist/thread"), { recursive: true });
    assert.match(await run(built), /WorkerError: .*mark outbox-client as external/);
  });
});

async function outputOf(t, source, overrides) {
  const { child, output } = startProgram(t, source, overrides);
  await until(() => child.stdout.closed);
  return output();
}

function startProgram(t, source, overrides) {
  const options = { cwd: dirname(fileURLToPath(import.meta.url)), stdio: ["ignore", "pipe", "inherit"], ...overrides };
  return watch(t, spawn(process.execPath, ["--input-type=module", "--eval", source], options));
}

function watch(t, child) {
  t.after(() => child.kill("SIGKILL"));
  let text = "";
  child.stdout.on("data", (data) => (text += data));
  return { child, output: () => text };
}
