// Shared by the worker-*.test.js files.

import assert from "node:assert/strict";
import { env } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { Worker } from "outbox-client";

/** Only a test that is about to fail waits for this long. */
const TIMEOUT_MS = 60_000;

export async function until(condition) {
  for (const deadline = Date.now() + TIMEOUT_MS; ; await sleep(20)) {
    const result = await condition();
    if (result) return result;
    assert.ok(Date.now() < deadline, `timed out waiting for ${condition}`);
  }
}

/** Returns a worker with its log. The worker is stopped when the test ends. */
export function createWorker(t, config) {
  const log = [];
  const onLog = (level, message, fields) => log.push({ level, message, ...fields });
  const worker = new Worker({ engine: env.OUTBOX_BIN, onLog, ...config });
  t.after(() => worker.stop());
  const logged = (pattern) => until(() => log.find(({ message }) => pattern.test(message)));
  return { worker, log, logged, run: () => worker.run({ handleSignals: false }) };
}
