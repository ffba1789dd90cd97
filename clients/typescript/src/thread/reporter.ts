// Combines the heartbeats and outcomes that are ready in one turn of the event loop into as few requests as possible.

import { type Api, REQUEST_TIMEOUT_MS } from "./api.js";

const MAX_ITEMS = 1000;

/** A character takes up to three bytes, and the relay accepts 1 MiB. */
const MAX_CHARS = 300_000;

interface Batch {
  items: string[];
  chars: number;
  timeoutMs: number;
  statuses: Promise<string[]>;
}

export class Reporter {
  readonly #open = new Map<string, Batch>();

  constructor(private readonly api: () => Api) {}

  /**
   * Returns the item's status.
   *
   * One item can fail a whole request, for example through a trigger in the database, so send a retry `alone`.
   */
  async report(action: string, item: object, alone: boolean, timeoutMs = REQUEST_TIMEOUT_MS): Promise<string> {
    const json = JSON.stringify(item);
    if (alone) return (await this.api().report(action, [json], timeoutMs))[0] as string;
    let batch = this.#open.get(action);
    if (!batch || batch.items.length === MAX_ITEMS || batch.chars + json.length > MAX_CHARS) {
      batch = this.#openBatch(action);
    }
    const index = batch.items.push(json) - 1;
    batch.chars += json.length;
    batch.timeoutMs = Math.min(batch.timeoutMs, timeoutMs);
    return (await batch.statuses)[index] as string;
  }

  #openBatch(action: string): Batch {
    const send = () => {
      if (this.#open.get(action) === batch) this.#open.delete(action);
      return this.api().report(action, batch.items, batch.timeoutMs);
    };
    const batch: Batch = { items: [], chars: 0, timeoutMs: Infinity, statuses: new Promise(setImmediate).then(send) };
    this.#open.set(action, batch);
    return batch;
  }
}
