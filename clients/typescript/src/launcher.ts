#!/usr/bin/env node
// The command `outbox` of the published package. Its engines cannot provide that command: pnpm and Yarn link only the
// commands of direct dependencies, and npm 10 removes the link when it skips the other platforms' engines.

import { spawn } from "node:child_process";
import { constants } from "node:os";
import { isatty } from "node:tty";

import { findBinary, LAUNCHER_FAILURE, PROBE_VARIABLE } from "./engine-binary.js";

function launch(binary: string, args: string[]): void {
  // Since Node.js 22.15, the binary can replace this process.
  (process as { execve?: (file: string, args: string[], env: object) => never }).execve?.(binary, [binary, ...args], process.env);
  const child = spawn(binary, args, { stdio: "inherit" }).on("error", fail);
  child.on("exit", (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
  for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"] as const) {
    // A terminal sends Ctrl-C to both processes, and a second signal would end a graceful shutdown.
    process.on(signal, () => (signal === "SIGINT" && isatty(0)) || child.kill(signal));
  }
}

function fail(error: unknown): never {
  console.error(error instanceof Error ? error.message : error);
  process.exit(1);
}

if (process.env[PROBE_VARIABLE]) fail(LAUNCHER_FAILURE);
try {
  launch(findBinary(null), process.argv.slice(2));
} catch (error) {
  fail(error);
}
