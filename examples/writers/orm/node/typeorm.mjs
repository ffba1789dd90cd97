// Places an order with TypeORM, on PostgreSQL or SQLite: node typeorm.mjs URL|FILE ORDER [--rollback]
import { randomUUIDv7 } from "node:crypto";
import { DataSource, EntitySchema } from "typeorm";

const [place, orderId, ...flags] = process.argv.slice(2);
const postgres = place.startsWith("postgres://");

const Order = new EntitySchema({
  name: "Order",
  tableName: "orders",
  columns: {
    id: { type: "text", primary: true },
    totalCents: { name: "total_cents", type: "bigint" },
  },
});

/** Only what is written. */
const OutboxTask = new EntitySchema({
  name: "OutboxTask",
  tableName: "outbox_tasks",
  synchronize: false, // else the schema tools drop the columns and indexes that are not here
  columns: {
    id: { type: postgres ? "uuid" : "text", primary: true },
    aggregateType: { name: "aggregate_type", type: "text" },
    aggregateId: { name: "aggregate_id", type: "text" },
    eventType: { name: "event_type", type: "text", nullable: true },
    payload: { type: postgres ? "json" : "simple-json", nullable: true },
  },
});

/** Inserts the order and tells of it, in the manager's transaction. */
async function placeOrder(manager, orderId, totalCents) {
  await manager.insert(Order, { id: orderId, totalCents });
  const id = randomUUIDv7();
  // Not save: with the id of an event that is there already it overwrites that event.
  await manager.insert(OutboxTask, {
    id,
    aggregateType: "Order",
    aggregateId: orderId,
    eventType: "OrderCreated",
    payload: { total_cents: totalCents },
  });
  return id;
}

class RolledBack extends Error {}

const db = new DataSource({
  ...(postgres ? { type: "postgres", url: place } : { type: "better-sqlite3", database: place }),
  entities: [Order, OutboxTask],
});
await db.initialize();
try {
  await db.transaction(async (manager) => {
    console.log("enqueued", await placeOrder(manager, orderId, 4200));
    if (flags.includes("--rollback")) throw new RolledBack();
  });
} catch (error) {
  if (!(error instanceof RolledBack)) throw error;
  console.log("rolled back");
} finally {
  await db.destroy();
}
