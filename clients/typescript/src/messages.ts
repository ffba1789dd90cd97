// What the application's thread, which runs the handlers, exchanges with the thread that talks to the relay.

export interface Settings {
  url: string;
  token: string | undefined;
  queue: string;
  name: string;
  concurrency: number;
  lease: number | undefined;
  timeout: number | undefined;
  grace: number;
  /** One shared element, which is 1 while a suspected poison job runs. */
  suspectPermit: Int32Array;
}

/** A job as the worker API returns it. */
export interface ClaimedJob {
  token: string;
  id: string;
  queue: string;
  event_type: string | null;
  aggregate_type: string;
  aggregate_id: string;
  headers: Record<string, string>;
  attempt: number;
  max_attempts: number;
  lost_count: number;
  lease_seconds: number;
  /** Older relays do not send this field. */
  lease_offset_seconds?: number;
  created_at: string;
  payload?: unknown;
  payload_base64?: string;
}

/** Indexes into a job's flags. They are in shared memory, so they work while a handler blocks the event loop. */
export const CANCELLED = 0;
/** While this is set, a lost lease does not cancel the job, because that is how a committed ack looks. */
export const ACKED = 1;
/** Set while the job holds the suspect permit. */
export const SUSPECT = 2;

export interface Outcome {
  action: "ack" | "nack" | "snooze";
  fields?: object;
  /** True for a snooze that the handler has requested, which shows that the job did not crash this process. */
  resetsLostCount?: boolean;
  reason?: string;
}

export type Warn = (message: string, fields: Record<string, unknown>) => void;

export type ToThread = { type: "stop" } | { type: "ended"; token: string; outcome: Outcome };

export type FromThread =
  // The jobs are sent as the relay's response, because copying a deeply nested payload between threads can fail.
  | { type: "start"; response: string; flagsByToken: Map<string, Int32Array> }
  | { type: "cancel"; token: string; cause: string }
  | { type: "warn"; message: string; fields: Record<string, unknown> }
  | { type: "stopped"; error: string | undefined };

/** The relay keeps less than this from each end of a text. */
const MAX_END_CHARS = 5000;

export function snooze(seconds: number, reason = ""): Outcome {
  return { action: "snooze", fields: { delay_seconds: seconds }, reason: sendable(reason) };
}

export function nack(error: string, permanent = false): Outcome {
  return { action: "nack", fields: { error: sendable(error), permanent } };
}

/** The relay rejects a request that is too large or has an unpaired surrogate. */
function sendable(text: string): string {
  const isLong = text.length > 2 * MAX_END_CHARS;
  return Buffer.from(isLong ? `${text.slice(0, MAX_END_CHARS)}\n${text.slice(-MAX_END_CHARS)}` : text).toString();
}

export const REQUEUE = snooze(0);
