// Builds the configuration of the engine from a worker's options. The engine itself validates the settings in it.

import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { threadId } from "node:worker_threads";

import { findBinary } from "./engine-binary.js";
import { parseObject } from "./json.js";
import type { EngineSettings } from "./messages.js";
import { mysqlUrl } from "./mysql/url.js";
import { toJson } from "./payload.js";
import { shared } from "./shared.js";
import { qualified } from "./statement.js";
import * as validate from "./validate.js";

type Table = Record<string, unknown>;

const IN_MEMORY_URL = "sqlite::memory:";

export interface EngineOptions {
  binary: string | null;
  application: string;
  schema: string | undefined;
  config: Table;
  writers: EngineSettings["writers"];
}

export function checkEngineOptions(
  options: { database: string } & Partial<Record<"schema" | "config" | "metrics" | "engine" | "application", unknown>>,
  policies: Map<string, Table>,
): EngineOptions {
  const config = copyTable("config", options.config ?? {});
  const { url, schema: schemaInUrl } = parseDatabase(options.database);
  const schema = validate.optionalText("schema", options.schema, 63) ?? (schemaInUrl || undefined);
  const writers = hasUrl(config, "store") ? placeSource(config, url, schema) : placeStore(config, url, schema);
  const metrics = validate.optionalText("metrics", options.metrics, 255);
  if (metrics) setOnce(config, ["http", "listen"], metrics, "metrics");
  for (const [queue, policy] of policies) {
    const field = `queues.${queue}.policy`;
    setOnce(config, ["queues", queue], copyTable(field, policy), field);
  }
  return {
    binary: validate.optionalText("engine", options.engine, 4096),
    application: validate.optionalText("application", options.application, 4096) ?? defaultApplication(),
    schema,
    config,
    writers,
  };
}

function hasUrl(config: Table, table: "store" | "source"): boolean {
  return config[table] != null && ["url", "url_file"].some((key) => tableAt(config, [table])[key] != null);
}

/** The application's database is the store, unless the configuration names one. */
function placeStore(config: Table, url: string, schema: string | undefined): undefined {
  if (url.startsWith("mysql:")) {
    throw new TypeError(
      "config.store.url: is missing; MySQL is a source, so the jobs need a separate store, which all workers share; " +
        'pass config: { store: { url: "postgres://…" } }, or "sqlite://outbox.db" on a single machine',
    );
  }
  setOnce(config, ["store", "url"], url, "database");
  if (schema) setStoreSchema(config, schema);
}

/** Returns the application's database as a writer, which a source in the configuration must include. */
function placeSource(config: Table, url: string, schema: string | undefined): EngineSettings["writers"] {
  const source = tableAt(config, ["source"]);
  const isNamed = hasUrl(config, "source") || source.schema != null;
  if (!hasUrl(config, "source")) source.url = url;
  if (!schema) return { database: url };
  if (!url.startsWith("postgres:")) {
    setStoreSchema(config, schema);
    return { database: url };
  }
  if (schema.includes("*")) throw new TypeError("schema: must name one schema; put a pattern in config.source.schema");
  source.schema ??= schema;
  // A connection pooler can reject the search path, so it is sent only if the source could be elsewhere.
  if (!isNamed) return {};
  const option = `-c search_path=${qualified(undefined, schema).replace(/[\\\s]/g, "\\$&")}`;
  return { database: `${url}${url.includes("?") ? "&" : "?"}options=${encodeURIComponent(option)}` };
}

function setStoreSchema(config: Table, schema: string): void {
  const isSqlite = /^sqlite:/i.test(String(tableAt(config, ["store"]).url));
  if (isSqlite) throw new TypeError("schema: is only for PostgreSQL; remove it");
  setOnce(config, ["store", "postgres", "schema"], schema, "schema");
}

/** The path alone is not enough, because the containers of different services often run the same one. */
function defaultApplication(): string {
  const script = process.argv[1] ?? process.cwd();
  for (let path = script; path !== dirname(path); path = dirname(path)) {
    const manifest = join(path, "package.json");
    const { name } = existsSync(manifest) ? parseObject(readFileSync(manifest, "utf8")) : {};
    if (typeof name === "string") return `${name} (${script})`;
  }
  return script;
}

/** Adds the queues and schedules, and finds the binary. */
export function engineSettings(
  options: EngineOptions,
  name: string,
  queues: string[],
  schedules: Map<string, Table>,
): Omit<EngineSettings, "scheduleQueues" | "once"> {
  const config = copyTable("config", options.config);
  // The constructor accepts it, so that a test can pass the application's worker to `drain`.
  if ([tableAt(config, ["store"]).url, options.writers?.database].includes(IN_MEMORY_URL)) {
    throw new TypeError("database: the engine cannot open an in-memory database; use a file");
  }
  setOnce(config, ["workers", "queues"], queues, "Worker.handle");
  for (const [key, schedule] of schedules) setOnce(config, ["schedules", key], schedule, "Worker.schedule");
  // Only a queue that has a table is declared, so the other queues keep their stored policies.
  for (const queue of Object.keys(config.queues ?? {})) {
    if (queues.includes(queue)) tableAt(config, ["queues", queue]).workers ??= true;
  }
  const worker = { name, language: "Node", instance: nextInstance() };
  return { ...options, binary: findBinary(options.binary), worker, config };
}

/** Each worker of a process needs its own heartbeat. The first one needs no suffix in its name. */
function nextInstance(): string | undefined {
  const number = ++shared("workers", { count: 0 }).count;
  if (threadId > 0) return `${threadId}.${number}`;
  return number > 1 ? String(number) : undefined;
}

function parseDatabase(value: unknown): { url: string; schema?: string | null } {
  const database = validate.text("database", value, 65536);
  const scheme = /^([a-z][a-z\d]+)(\+\w+)?:/i.exec(database);
  const rest = database.slice(scheme?.[0].length);
  switch (scheme?.[1]?.toLowerCase()) {
    case "pg":
    case "postgres":
    case "postgresql":
      return withoutSchema(`postgres:${rest}`);
    case "mariadb":
    case "mysql":
    case "mysql2":
      return { url: mysqlUrl(rest) };
    case "socket": {
      // pg's form is socket://USER:PASSWORD@/DIRECTORY?db=DATABASE, with optional credentials.
      const [, login = "", directory, query] = /^(?:\/\/([^/]*@)?[^/]*)?(\/[^?]*)\??(.*)$/.exec(rest) ?? [];
      if (!directory) break;
      const others = (query ?? "").split("&").filter((parameter) => !parameter.startsWith("encoding="));
      const parameters = others.map((parameter) => parameter.replace(/^db=/, "dbname="));
      return parseDatabase(`postgres://${login}localhost?${[`host=${directory}`, ...parameters].join("&")}`);
    }
    case "sqlite":
      return { url: `sqlite:${rest}` };
    case "file": {
      // Prisma and libSQL write a relative path as file:./app.db.
      const path = rest.startsWith("//") ? fileURLToPath(database) : rest.replace(/\?.*/, "");
      return { url: sqliteUrl(path) };
    }
    case undefined: {
      // pg also accepts a socket's directory, followed by a space and the database.
      const [directory = "", name] = database.split(" ");
      if (directory.startsWith("/") && existsSync(`${directory}/.s.PGSQL.${process.env.PGPORT || 5432}`)) {
        return parseDatabase(`socket:${encodeURI(directory)}${name ? `?db=${encodeURIComponent(name)}` : ""}`);
      }
      // A connection string that is mistaken for a path would appear in errors, with its password.
      if (!/:.*@|\b(password|host|dbname)\s*=/i.test(database)) return { url: sqliteUrl(database) };
    }
  }
  throw new TypeError("database: must be like postgres://USER:PASSWORD@HOST/DATABASE or mysql://…, or the path of a SQLite file");
}

/** Prisma's URLs name the schema in a parameter that PostgreSQL does not have. */
function withoutSchema(url: string): { url: string; schema: string | null } {
  const [address = "", query = ""] = url.split(/\?(.*)/);
  const others = query.split("&").filter((parameter) => parameter && !parameter.startsWith("schema="));
  const schema = new URLSearchParams(query).get("schema");
  return { url: others.length > 0 ? `${address}?${others.join("&")}` : address, schema };
}

function sqliteUrl(path: string): string {
  if (path === ":memory:") return IN_MEMORY_URL;
  return `sqlite://${resolve(path).replace(/[%?# ]/g, encodeURIComponent)}`;
}

function copyTable(field: string, value: unknown): Table {
  return JSON.parse(toJson(field, validate.plainObject(field, value))) as Table;
}

function setOnce(config: Table, path: string[], value: unknown, source: string): void {
  const [table, key] = [tableAt(config, path.slice(0, -1)), path.at(-1) ?? ""];
  if (Object.hasOwn(table, key)) {
    throw new TypeError(`config.${path.join(".")}: is already set by ${source}; remove it`);
  }
  table[key] = value;
}

/** Creates the tables that are missing. */
function tableAt(config: Table, path: string[]): Table {
  const child = (table: Table, key: string, depth: number) =>
    validate.plainObject(`config.${path.slice(0, depth + 1).join(".")}`, (table[key] ??= {})) as Table;
  return path.reduce(child, config);
}
