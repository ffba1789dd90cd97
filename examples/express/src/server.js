import console from "node:console";
import { env } from "node:process";

import express from "express";
import { getJob } from "outbox-client";
import { fromDrizzle } from "outbox-client/drizzle";
import { z } from "zod";

import { db } from "./database.js";
import { placeOrder } from "./orders.js";

const app = express().use(express.json());

app.post("/orders", async (request, response) => {
  const email = z.email().safeParse(request.body?.email);
  if (!email.success) return response.status(400).json({ error: "email: must be an email address" });
  response.status(201).json(await placeOrder(db, email.data));
});

app.get("/jobs/:id", async (request, response) => {
  const id = z.uuid().safeParse(request.params.id);
  const job = id.success && (await getJob(fromDrizzle(db), id.data));
  if (!job) return response.status(404).json({ error: "no such job" });
  response.json({ state: job.state, result: job.result });
});

const port = Number(env.PORT ?? 3000);
app.listen(port, "127.0.0.1", (error) => {
  if (error) throw error;
  console.log(`listening on http://127.0.0.1:${port}`);
});
