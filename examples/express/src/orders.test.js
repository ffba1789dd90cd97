import assert from "node:assert/strict";
import { test } from "node:test";

import { TransactionRollbackError } from "drizzle-orm";
import { fromDrizzle } from "outbox-client/drizzle";
import { drain, enqueued, reset } from "outbox-client/testing";

import { db } from "./database.js";
import { createWorker, placeOrder } from "./orders.js";

/** Runs a test in a transaction that is always rolled back. */
function inTransaction(body) {
  const run = async (tx) => {
    await reset(fromDrizzle(tx));
    await body(tx);
    tx.rollback();
  };
  return db.transaction(run).catch((error) => {
    if (!(error instanceof TransactionRollbackError)) throw error;
  });
}

test("placing an order sends a receipt", () =>
  inTransaction(async (tx) => {
    const { orderId } = await placeOrder(tx, "a@example.org");
    const [waiting] = await enqueued(fromDrizzle(tx));
    assert.deepEqual([waiting.eventType, waiting.payload], ["receipt", { orderId }]);

    const [finished] = await drain(createWorker(tx), fromDrizzle(tx));
    assert.deepEqual(finished.result, { sentTo: "a@example.org" });
  }));
