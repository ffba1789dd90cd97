// Finds the `outbox` binary that a worker starts as its engine.

import { accessSync, constants, statSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join, resolve } from "node:path";

import directory from "./directory.cjs";
import { WorkerError } from "./errors.js";

const PACKAGE = `outbox-engine-${process.platform}-${process.arch}`;

export function findBinary(option: string | null): string {
  if (option !== null) {
    if (isExecutable(option)) return resolve(option);
    throw new WorkerError(`cannot start the engine: ${option} is not an executable file; correct the option engine`);
  }
  const binary = inPackage() ?? onPath();
  if (binary) return binary;
  throw new WorkerError(
    `cannot start the engine: the outbox binary was not found; install the file ${PACKAGE}-VERSION.tgz of the ` +
      "release, put outbox on PATH, or pass its path as the option engine",
  );
}

function inPackage(): string | undefined {
  // If this package is a link to a checkout, only the application's directory leads to the engine package.
  for (const origin of [join(directory(), "index.js"), process.argv[1] ?? "index.js"]) {
    try {
      return createRequire(resolve(origin)).resolve(`${PACKAGE}/bin/outbox`);
    } catch {
      // The package is not installed there.
    }
  }
  return undefined;
}

function onPath(): string | undefined {
  const directories = (process.env.PATH ?? "").split(delimiter).filter(Boolean);
  return directories.map((path) => resolve(path, "outbox")).find(isExecutable);
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
