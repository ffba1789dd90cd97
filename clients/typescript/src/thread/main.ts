// The entry point of the thread that talks to the relay. It also claims the jobs, so that their leases are renewed
// even if a handler is blocking the application's event loop when they arrive.

import { parentPort, workerData } from "node:worker_threads";

import type { Settings, ToThread } from "../messages.js";
import { Runner } from "./runner.js";

const runner = new Runner(workerData as Settings, (message) => parentPort?.postMessage(message));
parentPort?.on("message", (message: ToThread) => runner.receive(message));
await runner.run();
