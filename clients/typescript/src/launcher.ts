#!/usr/bin/env node
// The command `outbox` of the published package. Its engines cannot provide that command: pnpm and Yarn link only the
// commands of direct dependencies, and npm 10 removes the link when it skips the other platforms' engines.

import { findBinary, LAUNCHER_FAILURE, PROBE_VARIABLE } from "./engine-binary.js";

function fail(error: unknown): never {
  console.error(error instanceof Error ? error.message : error);
  process.exit(1);
}

if (process.env[PROBE_VARIABLE]) fail(LAUNCHER_FAILURE);
try {
  const binary = findBinary(null);
  if (!process.execve) fail("cannot start outbox: it does not run on Windows; use WSL");
  process.execve(binary, [binary, ...process.argv.slice(2)], process.env);
} catch (error) {
  fail(error);
}
