// The options of a worker, and their validation. The errors omit URLs and tokens, which may be secret.

import { hostname } from "node:os";

import { checkEngineOptions, type EngineOptions } from "./engine-config.js";
import type { Endpoint } from "./messages.js";
import * as validate from "./validate.js";

export interface WorkerOptions {
  /** The bearer token of a shared relay's worker API, which is a line of its `workers.token_file`. */
  token?: string | undefined;
  /** The maximum number of jobs to run at once in each queue. The default is 1. */
  concurrency?: number | undefined;
  /** The name that operators see. The default is `HOST-PID`. */
  name?: string | undefined;
  /** Overrides the queue's lease, in seconds. */
  lease?: number | undefined;
  /** The seconds after a handler's start at which its job is cancelled and fails. There is no limit by default. */
  timeout?: number | undefined;
  /** The seconds for which jobs may continue after a shutdown begins. The default is 10. */
  grace?: number | undefined;
  /** Stores what the functions of `Worker.handler` return, as JSON. `Worker.handle` always does. */
  storeResults?: boolean | undefined;
  /** Receives the log, which has one entry per job. The default is the console. */
  onLog?: ((level: "info" | "warn" | "error", message: string, fields: Record<string, unknown>) => void) | undefined;
  /** Receives the warnings and errors, instead of `onLog`. */
  onWarning?: ((message: string, fields: Record<string, unknown>) => void) | undefined;
}

/** Set either `database` or `url`. */
export interface WorkerConfig extends WorkerOptions {
  /**
   * Your application's database: a PostgreSQL or MySQL URL, or the path or URL of a SQLite file. The worker starts a
   * private relay for it, the engine. With `config.store.url`, which MySQL needs, the database is a source.
   */
  database?: string | undefined;
  /** The address of a shared relay's worker API. */
  url?: string | undefined;
  /** The queue of the functions that you register with `Worker.handler`. */
  queue?: string | undefined;
  /** The settings of individual queues, by name. */
  queues?: Record<string, QueueOptions> | undefined;
  /** The PostgreSQL schema that has the outbox tables. It is also the default for `job.ack` and `drain`. */
  schema?: string | undefined;
  /** Further settings for the engine, with the tables and keys of `outbox.toml`. */
  config?: Record<string, unknown> | undefined;
  /** The address, such as `127.0.0.1:9467`, at which the engine serves `/metrics`, `/livez` and `/readyz`. */
  metrics?: string | undefined;
  /** The path of the `outbox` binary. The default is the installed engine package, and then `PATH`. */
  engine?: string | undefined;
  /** Identifies the service that owns the schedules. The default is the main script's package name and path. */
  application?: string | undefined;
}

export interface QueueOptions {
  /** Overrides the worker's `concurrency`. */
  concurrency?: number | undefined;
  /** Replaces the queue's whole stored policy, unless it is empty. It has the keys of `[queues.NAME]` in `outbox.toml`. */
  policy?: Record<string, unknown> | undefined;
}

export const OPTIONS = [
  "token",
  "concurrency",
  "name",
  "lease",
  "timeout",
  "grace",
  "storeResults",
  "onLog",
  "onWarning",
];

const ENGINE_ONLY = ["schema", "config", "metrics", "engine", "application"] as const;

/** A timer cannot wait for 25 days. */
const MAX_WAIT = 24 * validate.DAY;

export type CheckedConfig = ReturnType<typeof checkConfig>;

export function checkConfig(config: WorkerConfig) {
  validate.options(config, ["database", "url", "queue", "queues", ...ENGINE_ONLY, ...OPTIONS]);
  const { lease, timeout, storeResults } = config;
  if (storeResults != null && typeof storeResults !== "boolean") throw new TypeError("storeResults: must be a boolean");
  for (const name of ["onLog", "onWarning"] as const) {
    if (config[name] != null && typeof config[name] !== "function") throw new TypeError(`${name}: must be a function`);
  }
  const queues = checkQueues(config.queues ?? {});
  return {
    relay: checkRelay(config, queues),
    queue: validate.optionalText("queue", config.queue, 128),
    queues,
    concurrency: validate.integer("concurrency", config.concurrency ?? 1, 1, 1000),
    storeResults: storeResults ?? false,
    settings: {
      name: validate.optionalText("name", config.name, 128) ?? `${hostname().slice(0, 64)}-${process.pid}`,
      lease: lease == null ? undefined : validate.seconds("lease", lease, 1, 43200),
      timeout: timeout == null ? undefined : validate.seconds("timeout", timeout, 0.001, MAX_WAIT),
      grace: validate.seconds("grace", config.grace ?? 10, 0, MAX_WAIT),
      logsToConsole: !config.onLog && !config.onWarning,
    },
  };
}

function checkQueues(queues: Record<string, QueueOptions>): Map<string, QueueOptions> {
  const entries = Object.entries(validate.plainObject("queues", queues) as typeof queues);
  for (const [name, options] of entries) {
    validate.options(validate.plainObject(`queues.${name}`, options), ["concurrency", "policy"]);
    if (options.concurrency != null) validate.integer(`queues.${name}.concurrency`, options.concurrency, 1, 1000);
  }
  return new Map(entries);
}

function checkRelay(config: WorkerConfig, queues: Map<string, QueueOptions>): Endpoint | EngineOptions {
  const { database, url, token } = config;
  const policies = new Map([...queues].flatMap(([name, { policy }]) => (policy == null ? [] : [[name, policy]])));
  if (database != null) {
    if (url != null) throw new TypeError("url: cannot be combined with database; remove one of them");
    if (token != null) throw new TypeError("token: is only for the url of a shared relay; remove it");
    return checkEngineOptions({ ...config, database }, policies);
  }
  if (url == null) throw new TypeError("database: is missing; pass your database's URL, or the url of a shared relay");
  const misplaced = ENGINE_ONLY.find((name) => config[name] != null) ?? (policies.size > 0 && "policy");
  if (misplaced) {
    throw new TypeError(`${misplaced}: needs the option database; configure a shared relay in outbox.toml`);
  }
  return { url: checkUrl(url), token: checkToken(token) };
}

function checkUrl(url: string): string {
  if (/^https?:\/\/[^@?#\s]+$/.test(url) && URL.canParse(url)) return url;
  throw new TypeError(
    "url: must be like http://127.0.0.1:9466, without credentials or a query; pass a bearer token as token",
  );
}

function checkToken(token: string | undefined): string | undefined {
  if (token == null) return undefined;
  if (typeof token === "string" && /^[ -~]+$/.test(token.trim())) return token.trim();
  throw new TypeError("token: must be one line of printable ASCII, as in workers.token_file");
}
