// What the application's thread, which runs the handlers, exchanges with the thread that talks to the relay.

import { isDeepStrictEqual } from "node:util";

import type { Level } from "./log.js";

export interface Settings {
  /** A shared relay, or the private one that the thread starts. */
  relay: Endpoint | EngineSettings;
  queues: QueueSettings[];
  name: string;
  lease: number | undefined;
  timeout: number | undefined;
  grace: number;
  /** Whether the worker stops when no job is running or ready. */
  once: boolean;
  /** One shared element, which is 1 while a suspected poison job runs. */
  suspectPermit: Int32Array;
  /** One shared element, which is 1 while the application's thread decodes a claim's response. */
  isDecoding: Int32Array;
  /** Whether the log goes to the console, so that the thread may write there while the event loop is blocked. */
  logsToConsole: boolean;
}

export interface Endpoint {
  url: string;
  token: string | undefined;
}

export interface EngineSettings {
  binary: string;
  application: string;
  /** `instance` tells the workers of one process apart. */
  worker: { name: string; language: string; instance: string | undefined };
  /** The tables of outbox.toml. */
  config: Record<string, unknown>;
  /** The URLs of the sources to which the application enqueues, by label. The engine checks that it reads them. */
  writers: Record<string, string> | undefined;
  /** The queues in which every job type has a schedule. */
  scheduleQueues: string[];
  once: boolean;
}

export interface QueueSettings {
  name: string;
  concurrency: number;
  /** The seconds for the job types that have a timeout of their own. */
  timeouts: Map<string, number>;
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
  lease_offset_seconds: number;
  created_at: string;
  payload?: unknown;
  payload_base64?: string;
}

export interface Outcome {
  action: "ack" | "nack" | "snooze";
  fields?: object;
  /** The cause of a failure that is certain, and logged, only if the relay accepts the report. */
  warning?: string;
}

export type ToThread =
  | { type: "stop" }
  | { type: "ended"; token: string; outcome: Outcome }
  // Jobs with the outcome ACK have ended. Their flags identify them, so one message serves any number.
  | { type: "succeeded" };

export type FromThread =
  // The jobs are sent as the relay's response, because copying a deeply nested payload between threads can fail.
  | { type: "start"; response: string; flags: Int32Array }
  | { type: "cancel"; token: string; cause: string }
  | { type: "log"; level: Level; message: string; fields: Record<string, unknown> }
  | { type: "stopped"; error: string | undefined };

/** The relay keeps less than this from each end of a text. */
const MAX_END_CHARS = 5000;

export function snooze(seconds: number, reason = "", { resetsLostCount = false } = {}): Outcome {
  const extras = { ...(resetsLostCount && { reset_lost_count: true }), ...(reason && { reason: sendable(reason) }) };
  return { action: "snooze", fields: { delay_seconds: seconds, ...extras } };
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

/** The relay recognizes this reason, and records the interrupted run. */
export const INTERRUPTED = snooze(0, "the worker shut down before the job finished");

/** An outcome loses its identity on the way between the threads. */
export function isRequeue(outcome: Outcome): boolean {
  return isDeepStrictEqual(outcome, REQUEUE);
}

export const ACK: Outcome = { action: "ack" };
