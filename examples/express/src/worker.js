import { db } from "./database.js";
import { createWorker } from "./orders.js";

await createWorker(db).run();
