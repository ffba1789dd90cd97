// Places an order with Knex 3, on MySQL or MariaDB: node knex-mysql.mjs URL ORDER [--rollback]
import knex from "knex";

// docs: begin
function placeOrder(db, orderId, totalCents) {
  return db.transaction(async (transaction) => {
    await transaction("orders").insert({ id: orderId, total_cents: totalCents });
    await transaction("outbox_tasks").insert({
      aggregate_type: "Order",
      aggregate_id: orderId,
      event_type: "OrderCreated",
      payload: JSON.stringify({ total_cents: totalCents }),
    });
  });
}
// docs: end

const [url, orderId, ...flags] = process.argv.slice(2);
const db = knex({ client: "mysql2", connection: url });
try {
  if (flags.includes("--rollback")) {
    const outer = await db.transaction();
    await placeOrder(outer, orderId, 4200).finally(() => outer.rollback());
  } else {
    await placeOrder(db, orderId, 4200);
  }
} finally {
  await db.destroy();
}
