// Ends a worker that runs with `once` if its database or relay stays unavailable.

import { WorkerError } from "../errors.js";
import type { Unavailable } from "./api.js";

/** The engine has the same limit at its start. */
const MAX_OUTAGE_SECONDS = 45;

/** An outage lasts while no claim or report of an outcome succeeds. */
export class Outage {
  #succeededAt = 0;
  /** Later errors may only show that the engine is restarting. */
  #firstFailure: { since: number; cause: string } | undefined;

  constructor(
    private readonly isRunningJobs: () => boolean,
    private readonly fail: (error: WorkerError) => void,
  ) {}

  noteSuccess(): void {
    this.#succeededAt = performance.now();
    this.#firstFailure = undefined;
  }

  noteFailure(error: Unavailable, requestedAt: number): void {
    const { since, cause } = (this.#firstFailure ??= { since: Math.max(requestedAt, this.#succeededAt), cause: error.message });
    if (performance.now() - since < MAX_OUTAGE_SECONDS * 1000 || this.isRunningJobs()) return;
    const problem = `the database or the relay has been unavailable for ${MAX_OUTAGE_SECONDS} seconds`;
    this.fail(new WorkerError(`cannot run jobs, because ${problem}: ${cause}`));
  }
}
