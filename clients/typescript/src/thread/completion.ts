// Decides when a worker that runs with `once` is done. A job can enqueue others in any queue, or release the next job of
// its key, so an empty response counts only if its claim was sent after the latest outcome was recorded.

import type { Latch } from "./latch.js";

export class Completion {
  readonly #emptyQueues = new Set<string>();
  #heldJobs = 0;
  #outcomes = 0;

  constructor(
    private readonly queueCount: number,
    private readonly onOutcome: () => void,
    private readonly onDone: () => void,
  ) {}

  async holdUntil(reported: Latch): Promise<void> {
    this.#heldJobs++;
    await reported.wait();
    this.#heldJobs--;
    this.#outcomes++;
    this.#emptyQueues.clear();
    this.onOutcome();
  }

  /** Returns the function to call if the response is empty. That returns whether the response is still current. */
  beginClaim(queue: string): () => boolean {
    const outcomes = this.#outcomes;
    this.#emptyQueues.delete(queue);
    return () => {
      if (outcomes !== this.#outcomes) return false;
      this.#emptyQueues.add(queue);
      if (this.#heldJobs === 0 && this.#emptyQueues.size === this.queueCount) this.onDone();
      return true;
    };
  }
}
