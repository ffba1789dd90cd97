// Finds the `outbox` binary that a worker starts as its engine.

import { spawnSync, type SpawnSyncReturns } from "node:child_process";
import { accessSync, constants, statSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, resolve } from "node:path";

import { WorkerError } from "./errors.js";
import { SIGNALS } from "./signals.js";
import threadPath from "./thread-path.cjs";

const PLATFORM = `${process.platform}-${process.arch}`;

const PACKAGE = `outbox-engine-${PLATFORM}`;

/** Releases have an engine only for these platforms. On Linux, it needs glibc 2.28 or newer. */
const RELEASED_PLATFORMS = ["linux-x64", "linux-arm64", "darwin-arm64"];
const MIN_GLIBC_MINOR = 28;

const PROBE_TIMEOUT_MS = 10_000;

/** The launcher is on PATH as `outbox` too. It fails a probe with this message, so that it never starts itself. */
export const LAUNCHER_FAILURE = "this is only the launcher of outbox-client";
export const PROBE_VARIABLE = "NODE_OUTBOX_PROBE";

export function findBinary(option: string | null): string {
  if (option !== null) {
    if (isExecutable(option)) return resolve(option);
    throw new WorkerError(`cannot start the engine: ${option} is not an executable file; correct the option engine`);
  }
  const packaged = inPackage();
  const failure = packaged && failureOf(packaged);
  if (packaged && !failure) return packaged;
  // Under `npm run`, PATH begins with a link to the packaged binary or to the launcher.
  const binary = onPath().find((path) => (failure ? !failureOf(path) : !isLauncher(path)));
  if (binary) return binary;
  throw new WorkerError(`cannot start the engine: ${explain(failure)}`);
}

function inPackage(): string | undefined {
  // If this package is a link to a checkout, only the application's directory leads to the engine package.
  for (const origin of [threadPath(), process.argv[1]]) {
    try {
      return createRequire(resolve(origin ?? "index.js")).resolve(`${PACKAGE}/bin/outbox`);
    } catch {
      // The package is not installed there.
    }
  }
  return undefined;
}

function onPath(): string[] {
  const directories = (process.env.PATH ?? "").split(delimiter).filter(Boolean);
  return directories.map((path) => resolve(path, "outbox")).filter(isExecutable);
}

function probe(binary: string): SpawnSyncReturns<Buffer> {
  return spawnSync(binary, ["--version"], { timeout: PROBE_TIMEOUT_MS, env: { ...process.env, [PROBE_VARIABLE]: "1" } });
}

function isLauncher(path: string): boolean {
  return String(probe(path).stderr).includes(LAUNCHER_FAILURE);
}

/** Returns why this system cannot run the binary. npm installs it regardless of the C library. */
function failureOf(binary: string): string | undefined {
  const { status, signal, error, stderr } = probe(binary);
  // A shutdown or the timeout has interrupted the probe.
  if (status === 0 || SIGNALS.some((name) => name === signal)) return undefined;
  if (error && "code" in error && error.code === "ENOENT") return "its dynamic loader is missing";
  return error?.message ?? (String(stderr).split("\n")[0] || `it ended with ${signal ?? status}`);
}

function explain(packageFailure: string | undefined): string {
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
  const glibc = header.glibcVersionRuntime;
  const system = process.platform !== "linux" ? PLATFORM : `${PLATFORM} ${glibc ? `with glibc ${glibc}` : "without glibc"}`;
  const build = process.platform === "win32" ? "run the worker in WSL" : "build outbox from source and put it on PATH";
  const fix = `${build}, or use a shared relay with the option url`;
  if (packageFailure) {
    return `the binary of ${PACKAGE} cannot run on ${system} (${packageFailure}), and PATH has no other; ${fix}`;
  }
  const lacksGlibc = process.platform === "linux" && Number(glibc?.split(".")[1] ?? 0) < MIN_GLIBC_MINOR;
  if (!RELEASED_PLATFORMS.includes(PLATFORM) || lacksGlibc) {
    return `the outbox binary was not found, and releases have none for ${system}; ${fix}`;
  }
  return (
    `the outbox binary was not found; install the file ${PACKAGE}-VERSION.tgz of the release, put outbox on PATH, ` +
    "or pass its path as the option engine"
  );
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
