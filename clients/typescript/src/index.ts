export type { PgClient, SqliteDatabase } from "./drivers.js";
export { enqueue, enqueueJob } from "./enqueue.js";
export { Permanent, Snooze, WorkerError } from "./errors.js";
export type { EventOptions, JobOptions } from "./event.js";
export type { Job } from "./job.js";
export { once } from "./once.js";
export { Worker, type WorkerOptions } from "./worker.js";
