// Places an order with Drizzle on SQLite: node drizzle-sqlite.mjs FILE ORDER [--rollback]
import { randomUUIDv7 } from "node:crypto";
import { TransactionRollbackError } from "drizzle-orm";
import { drizzle } from "drizzle-orm/better-sqlite3";
import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";

const orders = sqliteTable("orders", { id: text().primaryKey(), totalCents: integer("total_cents").notNull() });

/** Only what is written. */
const outboxTasks = sqliteTable("outbox_tasks", {
  id: text().notNull().$defaultFn(randomUUIDv7),
  aggregateType: text("aggregate_type").notNull(),
  aggregateId: text("aggregate_id").notNull(),
  eventType: text("event_type"),
  payload: text({ mode: "json" }),
  availableAt: integer("available_at", { mode: "timestamp_ms" }),
});

/** Inserts the order and tells of it, in this transaction. */
function placeOrder(tx, orderId, totalCents) {
  tx.insert(orders).values({ id: orderId, totalCents }).run();
  const id = randomUUIDv7();
  tx.insert(outboxTasks)
    .values({
      id,
      aggregateType: "Order",
      aggregateId: orderId,
      eventType: "OrderCreated",
      payload: { total_cents: totalCents },
    })
    .run();
  return id;
}

const [file, orderId, ...flags] = process.argv.slice(2);
const db = drizzle(file);
try {
  db.transaction((tx) => {
    console.log("enqueued", placeOrder(tx, orderId, 4200));
    if (flags.includes("--rollback")) tx.rollback();
  });
} catch (error) {
  if (!(error instanceof TransactionRollbackError)) throw error;
  console.log("rolled back");
}
