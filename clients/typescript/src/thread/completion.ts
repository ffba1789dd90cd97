// Decides when a worker that runs with `once` is done. A job can enqueue others in any queue, release the next job of its
// key, or write events. A drain of the engine's sinks can create jobs by fan-out. An empty claim or a drain therefore
// counts only if it was requested after the latest such change.

import type { Latch } from "./latch.js";

export class Completion {
  readonly #emptyQueues = new Set<string>();
  #heldJobs = 0;
  #changes = 0;
  /** The result of the drain, if that is the latest change. */
  #drain: { error: string | undefined } | undefined;

  /** A shared relay has no `requestDrain`. */
  constructor(
    private readonly queueCount: number,
    private readonly requestDrain: ((request: number) => void) | undefined,
    private readonly onChange: () => void,
    private readonly onDone: (error: string | undefined) => void,
  ) {}

  async holdUntil(reported: Latch): Promise<void> {
    this.#heldJobs++;
    await reported.wait();
    this.#heldJobs--;
    this.#drain = undefined;
    this.#noteChange();
  }

  /** Returns the function to call if the response is empty. That returns whether the response is still current. */
  beginClaim(queue: string): () => boolean {
    const changes = this.#changes;
    this.#emptyQueues.delete(queue);
    return () => {
      if (changes !== this.#changes) return false;
      this.#emptyQueues.add(queue);
      const isIdle = this.#heldJobs === 0 && this.#emptyQueues.size === this.queueCount;
      if (isIdle && (this.#drain || !this.requestDrain)) this.onDone(this.#drain?.error);
      else if (isIdle) this.requestDrain?.(changes);
      return true;
    };
  }

  onDrained(request: number, error: string | undefined): void {
    if (request !== this.#changes) return;
    this.#drain = { error };
    this.#noteChange();
  }

  #noteChange(): void {
    this.#changes++;
    this.#emptyQueues.clear();
    this.onChange();
  }
}
