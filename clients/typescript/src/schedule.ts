// Cron schedules that enqueue the jobs of a definition. The engine validates the expression and fires them.

import type { JobDefinition } from "./definition.js";
import { messageOf } from "./log.js";
import { encodePayload } from "./payload.js";
import { encodeWith } from "./standard-schema.js";
import * as validate from "./validate.js";

export interface ScheduleOptions<Input = unknown> {
  /** The payload of every run. The default is `{}`. */
  payload?: Input | undefined;
  /** Identifies the schedule in the whole database. The default is the job's type. */
  name?: string | undefined;
  /** An IANA time zone, such as `Europe/Berlin`. The default is UTC. */
  timezone?: string | undefined;
  /** Which missed ticks are enqueued. The default is `latest`. */
  missed?: "latest" | "all" | "skip" | undefined;
  /** Whether a tick is enqueued while the previous run is unfinished. The default is `allow`. */
  overlap?: "allow" | "skip" | undefined;
}

export class Schedules {
  /** The `[schedules.NAME]` tables of the engine's configuration. */
  readonly tables = new Map<string, Record<string, unknown>>();
  readonly #payloads: { name: string; payload: unknown; definition: JobDefinition<never, unknown> }[] = [];

  add(definition: JobDefinition<never, unknown>, cron: string, options: ScheduleOptions): void {
    validate.options(options, ["payload", "name", "timezone", "missed", "overlap"]);
    const { queue, type, maxRetries } = definition;
    const { payload = {}, timezone, missed, overlap } = options;
    const name = validate.text("name", options.name ?? type, 255);
    if (this.tables.has(name)) throw new Error(`name: the schedule "${name}" already exists; pass another name`);
    validate.text("cron", cron, 1000);
    const json = encodePayload(payload);
    if (typeof json !== "string") throw new TypeError("payload: must be JSON in a schedule, not null or binary");
    this.tables.set(name, { cron, queue, type, payload: json, timezone, missed, overlap, max_retries: maxRetries });
    this.#payloads.push({ name, payload, definition });
  }

  has(queue: string, jobType: string): boolean {
    return [...this.tables.values()].some((table) => table.queue === queue && table.type === jobType);
  }

  /** Validates the payloads before their first run, and removes the keys that a schema drops. A schema can be async. */
  async applySchemas(): Promise<void> {
    for (const { name, payload, definition } of this.#payloads) {
      try {
        this.tables.set(name, { ...this.tables.get(name), payload: await encodeWith(definition.parse, payload) });
      } catch (cause) {
        throw new TypeError(`schedule "${name}": ${messageOf(cause)}`, { cause });
      }
    }
  }
}
