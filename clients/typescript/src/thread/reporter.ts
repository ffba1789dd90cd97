// Combines the heartbeats and outcomes that are ready in one turn of the event loop into as few requests as possible.
// A request with acks also claims the jobs that take over their slots.

import { type Api, type Claimed, REQUEST_TIMEOUT_MS } from "./api.js";

const MAX_ITEMS = 1000;

/** A character takes up to three bytes, and the relay accepts 1 MiB. */
const MAX_CHARS = 300_000;

/** The queue of a job, as its lease and the reporter see it. */
export interface SlotOwner {
  /** Returns the claim for the slots that an ack frees, or nothing if the queue must not claim now. */
  claimForAck(freedSlots: number): object | undefined;
  /** Gives each job a slot before it returns. */
  start(claimed: Claimed): Promise<void>;
  /** Called when the job is reported and the application's thread is done with it. */
  release(token: string): void;
}

interface Batch {
  items: string[];
  chars: number;
  timeoutMs: number;
  /** A request can claim from only one queue. The claim loops of the other queues fill their slots. */
  owner?: SlotOwner | undefined;
  /** How many slots of `owner` the batch frees. */
  freedSlots: number;
  statuses: Promise<string[]>;
}

export class Reporter {
  readonly #open = new Map<string, Batch>();

  constructor(
    private readonly api: () => Api,
    private readonly fail: (error: unknown) => void,
  ) {}

  /**
   * Returns the item's status.
   *
   * One item can fail a whole request, for example through a trigger in the database, so send a retry `alone`.
   */
  async report(action: string, item: object, alone: boolean, timeoutMs = REQUEST_TIMEOUT_MS): Promise<string> {
    const json = JSON.stringify(item);
    if (alone) return (await this.api().report(action, [json], timeoutMs))[0][0] as string;
    return this.#add(action, json, timeoutMs);
  }

  /** Like `report`, for the first attempt to ack a job whose handler has ended. The request may refill the job's slot. */
  ackAndRefill(item: object, owner: SlotOwner): Promise<string> {
    return this.#add("ack", JSON.stringify(item), REQUEST_TIMEOUT_MS, owner);
  }

  async #add(action: string, json: string, timeoutMs: number, owner?: SlotOwner): Promise<string> {
    let batch = this.#open.get(action);
    if (!batch || batch.items.length === MAX_ITEMS || batch.chars + json.length > MAX_CHARS) {
      batch = this.#openBatch(action);
    }
    const index = batch.items.push(json) - 1;
    batch.chars += json.length;
    batch.timeoutMs = Math.min(batch.timeoutMs, timeoutMs);
    batch.owner ??= owner;
    if (owner && owner === batch.owner) batch.freedSlots++;
    return (await batch.statuses)[index] as string;
  }

  #openBatch(action: string): Batch {
    const send = () => {
      if (this.#open.get(action) === batch) this.#open.delete(action);
      return this.#send(action, batch);
    };
    const statuses = new Promise(setImmediate).then(send);
    const batch: Batch = { items: [], chars: 0, timeoutMs: Infinity, freedSlots: 0, statuses };
    this.#open.set(action, batch);
    return batch;
  }

  async #send(action: string, { items, timeoutMs, owner, freedSlots }: Batch): Promise<string[]> {
    const [statuses, claimed] = await this.api().report(action, items, timeoutMs, owner?.claimForAck(freedSlots));
    // The new jobs take the slots before the acked jobs release them, so the claim loop never sees those slots free.
    if (claimed) owner?.start(claimed).catch(this.fail);
    return statuses;
  }
}
