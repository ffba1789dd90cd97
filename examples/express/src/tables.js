import { integer, pgTable, text, timestamp } from "drizzle-orm/pg-core";

export const orders = pgTable("orders", {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  email: text().notNull(),
  receiptSentAt: timestamp("receipt_sent_at", { withTimezone: true }),
});
