// Places an order with Knex 3, on PostgreSQL or SQLite: node knex.mjs URL|FILE ORDER [--rollback]
import { randomUUIDv7 } from "node:crypto";
import knex from "knex";

const [place, orderId, ...flags] = process.argv.slice(2);

/** Inserts the order and tells of it, in this transaction. */
async function placeOrder(transaction, orderId, totalCents) {
  await transaction("orders").insert({ id: orderId, total_cents: totalCents });
  const id = randomUUIDv7();
  await transaction("outbox_tasks").insert({
    id,
    aggregate_type: "Order",
    aggregate_id: orderId,
    event_type: "OrderCreated",
    payload: JSON.stringify({ total_cents: totalCents }), // else an array becomes one of PostgreSQL's
  });
  return id;
}

class RolledBack extends Error {}

const db = place.startsWith("postgres://")
  ? knex({ client: "pg", connection: place })
  : knex({ client: "better-sqlite3", connection: { filename: place }, useNullAsDefault: true });
try {
  await db.transaction(async (transaction) => {
    console.log("enqueued", await placeOrder(transaction, orderId, 4200));
    if (flags.includes("--rollback")) throw new RolledBack();
  });
} catch (error) {
  if (!(error instanceof RolledBack)) throw error;
  console.log("rolled back");
} finally {
  await db.destroy();
}
