import { eq } from "drizzle-orm";
import { defineJob, Worker } from "outbox-client";
import { fromDrizzle } from "outbox-client/drizzle";
import { z } from "zod";

import { databaseUrl } from "./database.js";
import { orders } from "./tables.js";

const receipt = defineJob({ queue: "mail", type: "receipt", schema: z.object({ orderId: z.int() }) });

/** The order and its job commit together, or not at all. */
export function placeOrder(db, email) {
  return db.transaction(async (tx) => {
    const [order] = await tx.insert(orders).values({ email }).returning();
    const jobId = await receipt.enqueue(fromDrizzle(tx), { orderId: order.id });
    return { orderId: order.id, jobId };
  });
}

/** The handlers use `db`, so that a test can pass its own transaction. */
export function createWorker(db) {
  return new Worker({ database: databaseUrl, concurrency: 10 }).handle(receipt, async (job) => {
    // A real application would send the mail here, with job.id as the provider's idempotency key.
    const [order] = await db
      .update(orders)
      .set({ receiptSentAt: new Date() })
      .where(eq(orders.id, job.payload.orderId))
      .returning();
    return { sentTo: order.email };
  });
}
