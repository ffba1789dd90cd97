// Isolates poison jobs. A job that has been lost twice may be what crashes its workers, so a process runs one such
// suspect at a time.

import type { Flags } from "./flags.js";
import type { ClaimedJob } from "./messages.js";
import { shared } from "./shared.js";

const SUSPECT_LOST_COUNT = 2;

/** Returns the permit that all workers share, including those of the package's other build. */
export function processPermit(): Int32Array {
  return shared("suspectPermit", new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)));
}

/** Returns whether the job may run now. A suspect takes the permit. */
export function admit(job: ClaimedJob, flags: Flags, permit: Int32Array): boolean {
  if (job.lost_count < SUSPECT_LOST_COUNT) return true;
  if (Atomics.exchange(permit, 0, 1) === 1) return false;
  flags.swapHoldsPermit(true);
  return true;
}

export function releasePermit(flags: Flags, permit: Int32Array): void {
  if (flags.swapHoldsPermit(false)) Atomics.store(permit, 0, 0);
}
