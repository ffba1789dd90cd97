// What the parts of the thread share.

import type { Log } from "../log.js";
import type { FromThread, Settings } from "../messages.js";
import type { Api } from "./api.js";
import type { Completion } from "./completion.js";
import type { Latch } from "./latch.js";
import type { Outage } from "./outage.js";
import type { Reporter } from "./reporter.js";

export interface Context {
  settings: Settings;
  /** Throws `Unavailable` while the engine restarts, and a `WorkerError` if it cannot be restarted. */
  api: () => Api;
  reporter: Reporter;
  stopping: Latch;
  /** Only a worker that runs with `once` has it. */
  completion: Completion | undefined;
  /** Only a worker that runs with `once` has it. */
  outage: Outage | undefined;
  send: (message: FromThread) => void;
  log: Log;
  /** Shuts the worker down with this error. */
  fail: (error: unknown) => void;
}
