// One `outbox engine` child process, which clients/ENGINE.md specifies.

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";

import { parseObject } from "../json.js";
import type { Level, Log } from "../log.js";
import type { Endpoint, EngineSettings } from "../messages.js";
import { SIGNALS } from "../signals.js";
import { Latch } from "./latch.js";

const PROTOCOL = 1;

/** The exit code for an unknown command. */
const USAGE_ERROR = 2;

/** How long to wait for the rest of the output, because a process that the engine has started may hold the pipes. */
const OUTPUT_TIMEOUT_MS = 10_000;

const LEVELS: Record<string, Level> = { warn: "warn", error: "error" };

const WRONG_BINARY_FIX = "install the outbox release that matches this package";

export type OnDrained = (request: number, error: string | undefined) => void;

interface Reply {
  protocol?: unknown;
  url?: unknown;
  drained?: unknown;
  error?: { code?: string; message?: string } | null;
}

export class EngineProcess {
  /** Set when the engine is ready or has exited. */
  readonly settled = new Latch();
  readonly exited = new Latch();
  endpoint: Endpoint | undefined;
  /** Why the engine has exited. */
  cause: string | undefined;
  /** Ctrl-C or a supervisor can reach a new engine before it has begun to ignore signals. */
  wasInterrupted = false;
  /** Another engine would refuse the configuration too, for example because another store reads its source. */
  hasRefused = false;
  loggedLines = 0;
  readonly #child: ChildProcessWithoutNullStreams;

  constructor(settings: EngineSettings, log: Log, onDrained: OnDrained) {
    const { binary, application, worker, config, writers, scheduleQueues, once } = settings;
    const token = randomBytes(32).toString("hex");
    // The pipe closes when this thread or process ends in any way, and the engine then stops.
    const child = (this.#child = spawn(binary, ["engine"]));
    const onExit = (cause: string) => {
      this.cause ??= cause;
      this.exited.set();
      this.settled.set();
    };
    child.on("error", (error) => onExit(`cannot run ${binary}: ${error.message}`));
    // Without free file descriptors, there are no pipes either.
    if (child.pid === undefined) return;
    const outputEnded = new Latch();
    child.on("close", () => outputEnded.set());
    child.on("exit", (code, signal) => {
      this.wasInterrupted = SIGNALS.some((name) => name === signal);
      // The output does not explain a kill, so it must not delay the restart.
      const timeoutMs = signal ? 0 : OUTPUT_TIMEOUT_MS;
      void outputEnded.wait(timeoutMs).then(() => onExit(this.#describeExit(binary, code, signal)));
    });
    // A write fails if the engine has exited, which is reported above.
    child.stdin.on("error", () => undefined);
    this.#send({ protocol: PROTOCOL, token, application, worker, config, writers, schedule_queues: scheduleQueues, once });
    createInterface(child.stdout).on("line", (line) => {
      const reply = parseObject(line) as Reply;
      if (reply.drained === undefined && reply.error?.code === "configuration") {
        this.hasRefused = true;
        this.cause ??= reply.error.message;
      }
      if (!this.endpoint) this.#readGreeting(binary, reply, token);
      else if (typeof reply.drained === "number") onDrained(reply.drained, reply.error?.message);
    });
    createInterface(child.stderr).on("line", (line) => {
      this.loggedLines++;
      forward(line, log);
    });
  }

  /** The caller repeats its request, so an engine that is not ready can ignore it. */
  requestDrain(request: number): void {
    if (this.endpoint) this.#send({ drain: request });
  }

  kill(cause: string): void {
    this.cause ??= cause;
    this.#child.kill("SIGKILL");
  }

  /** An engine that is not ready has no work to finish. */
  async stop(timeoutMs: number): Promise<void> {
    // The line also works if a forked process holds the pipe.
    this.#child.stdin?.end("\n");
    if (this.endpoint && (await this.exited.wait(timeoutMs))) return;
    this.kill("it did not stop");
    await this.exited.wait(OUTPUT_TIMEOUT_MS);
  }

  #send(message: object): void {
    this.#child.stdin.write(`${JSON.stringify(message)}\n`);
  }

  #readGreeting(binary: string, { protocol, url, error }: Reply, token: string): void {
    if (protocol === PROTOCOL && typeof url === "string") {
      this.endpoint = { url, token };
      this.settled.set();
    } else {
      const mismatch = `${binary} does not use version ${PROTOCOL} of the engine protocol; ${WRONG_BINARY_FIX}`;
      this.kill(error?.message ?? mismatch);
    }
  }

  #describeExit(binary: string, code: number | null, signal: string | null): string {
    if (code === USAGE_ERROR && !this.endpoint) {
      return `${binary} is too old to have the command engine; ${WRONG_BINARY_FIX}`;
    }
    return signal ? `${binary} was killed by ${signal}` : `${binary} exited with code ${code}; see its log`;
  }
}

function forward(line: string, log: Log): void {
  if (!line.trim()) return;
  // A panic or an error of the dynamic linker is plain text.
  const { level = "warn", message = line, ...fields } = parseObject(line);
  log(LEVELS[String(level).toLowerCase()] ?? "info", String(message), { ...fields, source: "engine" });
}
