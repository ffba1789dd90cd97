// The entry point of the thread that talks to the relay. It also claims the jobs and supervises the engine, so that
// both continue while a handler is blocking the application's event loop.

import { parentPort, workerData } from "node:worker_threads";

import type { Settings, ToThread } from "../messages.js";
import { Runner } from "./runner.js";

const runner = new Runner(workerData as Settings, (message) => parentPort?.postMessage(message));
parentPort?.on("message", (message: ToThread) => runner.receive(message));
// A rejection is an uncaught error of the thread, which the application's thread reports.
void runner.run();
