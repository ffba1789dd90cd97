// Places an order with Sequelize 6, on PostgreSQL or SQLite: node sequelize.mjs URL ORDER [--rollback]
import { randomUUIDv7 } from "node:crypto";
import { DataTypes, Sequelize } from "sequelize";

const [url, orderId, ...flags] = process.argv.slice(2);
const db = new Sequelize(url, { logging: false });

const Order = db.define(
  "Order",
  { id: { type: DataTypes.TEXT, primaryKey: true }, totalCents: { type: DataTypes.BIGINT, field: "total_cents" } },
  { tableName: "orders", timestamps: false },
);

/** Only what is written, and so none of Sequelize's own timestamps. */
const OutboxTask = db.define(
  "OutboxTask",
  {
    id: { type: DataTypes.UUID, primaryKey: true, defaultValue: () => randomUUIDv7() },
    aggregateType: { type: DataTypes.TEXT, field: "aggregate_type" },
    aggregateId: { type: DataTypes.TEXT, field: "aggregate_id" },
    eventType: { type: DataTypes.TEXT, field: "event_type" },
    payload: DataTypes.JSON,
  },
  { tableName: "outbox_tasks", timestamps: false },
);

/** Inserts the order and tells of it, in this transaction. */
async function placeOrder(transaction, orderId, totalCents) {
  await Order.create({ id: orderId, totalCents }, { transaction });
  const event = await OutboxTask.create(
    {
      aggregateType: "Order",
      aggregateId: orderId,
      eventType: "OrderCreated",
      payload: { total_cents: totalCents },
    },
    { transaction },
  );
  return event.id;
}

class RolledBack extends Error {}

try {
  await db.transaction(async (transaction) => {
    console.log("enqueued", await placeOrder(transaction, orderId, 4200));
    if (flags.includes("--rollback")) throw new RolledBack();
  });
} catch (error) {
  if (!(error instanceof RolledBack)) throw error;
  console.log("rolled back");
} finally {
  await db.close();
}
