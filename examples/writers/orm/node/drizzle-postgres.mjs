// Places an order with Drizzle on PostgreSQL: node drizzle-postgres.mjs URL ORDER [--rollback]
import { randomUUIDv7 } from "node:crypto";
import { TransactionRollbackError } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { bigint, json, pgTable, text, uuid } from "drizzle-orm/pg-core";

const orders = pgTable("orders", {
  id: text().primaryKey(),
  totalCents: bigint("total_cents", { mode: "number" }).notNull(),
});

/** Only what is written. */
const outboxTasks = pgTable("outbox_tasks", {
  id: uuid().primaryKey(),
  aggregateType: text("aggregate_type").notNull(),
  aggregateId: text("aggregate_id").notNull(),
  eventType: text("event_type"),
  payload: json(),
});

/** Inserts the order and tells of it, in this transaction. */
async function placeOrder(tx, orderId, totalCents) {
  await tx.insert(orders).values({ id: orderId, totalCents });
  const id = randomUUIDv7();
  await tx.insert(outboxTasks).values({
    id,
    aggregateType: "Order",
    aggregateId: orderId,
    eventType: "OrderCreated",
    payload: { total_cents: totalCents },
  });
  return id;
}

const [url, orderId, ...flags] = process.argv.slice(2);
const db = drizzle(url);
try {
  await db.transaction(async (tx) => {
    console.log("enqueued", await placeOrder(tx, orderId, 4200));
    if (flags.includes("--rollback")) tx.rollback();
  });
} catch (error) {
  if (!(error instanceof TransactionRollbackError)) throw error;
  console.log("rolled back");
} finally {
  await db.$client.end();
}
