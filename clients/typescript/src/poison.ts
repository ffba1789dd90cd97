// Isolates poison jobs. A job that has been lost twice may be what crashes its workers, so a process runs one such
// suspect at a time.

import { type ClaimedJob, SUSPECT } from "./messages.js";

const SUSPECT_LOST_COUNT = 2;

/** Returns whether the job may run now. A suspect takes the permit. */
export function admit(job: ClaimedJob, flags: Int32Array, permit: Int32Array): boolean {
  if (job.lost_count < SUSPECT_LOST_COUNT) return true;
  if (Atomics.exchange(permit, 0, 1) === 1) return false;
  Atomics.store(flags, SUSPECT, 1);
  return true;
}

export function releasePermit(flags: Int32Array, permit: Int32Array): void {
  if (Atomics.exchange(flags, SUSPECT, 0) === 1) Atomics.store(permit, 0, 0);
}
