// The adapters accept the real types of their libraries, and definitions check their payloads.

import type { PrismaClient } from "@prisma/client";
import type { Database } from "better-sqlite3";
import type { BetterSQLite3Database } from "drizzle-orm/better-sqlite3";
import type { MySql2Database } from "drizzle-orm/mysql2";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { PostgresJsDatabase } from "drizzle-orm/postgres-js";
import type { Knex } from "knex";
import type { Kysely } from "kysely";
import type * as callbacks from "mysql2";
import type * as mysql from "mysql2/promise";
import { cancelJob, rescheduleJob } from "outbox-client";
import { defineJob, enqueue, fromPool, getJob, type Job, type JobDefinition, type JobInfo, type JsonForm, migrate, once, withSchema, Worker } from "outbox-client";
import { fromDrizzle } from "outbox-client/drizzle";
import { fromKnex } from "outbox-client/knex";
import { fromKysely } from "outbox-client/kysely";
import { fromPostgres } from "outbox-client/postgres";
import { fromPrisma } from "outbox-client/prisma";
import { fromSequelize } from "outbox-client/sequelize";
import { drain } from "outbox-client/testing";
import type { Pool, PoolClient } from "pg";
import type { Sql } from "postgres";
import type { Sequelize } from "sequelize";
import * as v from "valibot";
import { z } from "zod";

declare const job: Job, pool: Pool, client: PoolClient, database: Database;
declare const drizzlePg: NodePgDatabase, drizzlePostgres: PostgresJsDatabase, drizzleSqlite: BetterSQLite3Database;
declare const prisma: PrismaClient, knex: Knex, kysely: Kysely<{ a: { b: 1 } }>, sequelize: Sequelize, sql: Sql;

const receipt = defineJob({ queue: "mail", type: "receipt", schema: z.object({ id: z.string().transform(Number) }) });
const count = defineJob({ queue: "mail", type: "count", schema: v.number() });

drizzlePg.transaction((tx) => receipt.enqueue(fromDrizzle(tx), { id: "1" }) satisfies Promise<string | null>);
drizzlePostgres.transaction((tx) => job.ack(fromDrizzle(tx)) satisfies Promise<void>);
export const shutDown = (): void => worker.stop();
export const mockWorker: Pick<Worker, "stop"> = { stop() {} };
export const mockDefinition: JobDefinition<number> = { queue: "a", type: "b", parse: Number, enqueue: () => null as never };
drizzleSqlite.transaction((tx) => receipt.enqueue(fromDrizzle(tx), { id: "1" }) satisfies string | null);
prisma.$transaction((tx) => once(fromPrisma(tx), "billing", "a") satisfies Promise<boolean>);
knex.transaction((tx) => enqueue(fromKnex(tx), "Order", 7, {}, { runAt: new Date() }));
kysely.transaction().execute((tx) => count.enqueue(fromKysely(tx), 1, { key: ["Order", 7] }));
sequelize.transaction((tx) => getJob(fromSequelize(tx), "a") satisfies Promise<JobInfo | null>);
sql.begin((tx) => job.ack(fromPostgres(tx)));
[client, database, fromDrizzle(drizzlePg), fromDrizzle(drizzleSqlite)].map((conn) => migrate(conn));
[fromPrisma(prisma), fromKnex(knex), fromKysely(kysely), fromSequelize(sequelize), fromPostgres(sql)].map((conn) => migrate(conn));

count.enqueue(fromPool(pool), 1) satisfies Promise<string | null>;
job.ack(client, { result: { booked: 7 } });
once(database, "billing", "a", { store: null }) satisfies boolean;

declare const mysqlPool: mysql.Pool, mysqlConnection: mysql.Connection, pooled: mysql.PoolConnection, drizzleMysql: MySql2Database;
declare const callbackPool: callbacks.Pool, callbackConnection: callbacks.Connection;
count.enqueue(mysqlConnection, 1) satisfies Promise<string | null>;
count.enqueueMany(withSchema(pooled, "shop"), [1]) satisfies Promise<string[]>;
once(callbackConnection, "billing", "a") satisfies Promise<boolean>;
[fromPool(mysqlPool), fromPool(callbackPool), fromDrizzle(drizzleMysql)].map((conn) => migrate(conn));
drizzleMysql.transaction((tx) => count.enqueue(fromDrizzle(tx), 1) satisfies Promise<string | null>);
migrate(database, { source: true });
// @ts-expect-error A pool would not use the transaction.
count.enqueue(mysqlPool, 1);
// @ts-expect-error A pool would not use the transaction.
count.enqueue(callbackPool, 1);
// @ts-expect-error A connection is not a pool.
fromPool(pooled);

cancelJob(client, "a") satisfies Promise<boolean>;
rescheduleJob(database, "a", { delay: 60 }) satisfies boolean;
// @ts-expect-error The new time is missing.
rescheduleJob(client, "a", {});
// @ts-expect-error Only one of them is allowed.
rescheduleJob(client, "a", { delay: 60, runAt: new Date() });

// @ts-expect-error A client is not a pool.
fromPool(client);
// @ts-expect-error The consumer's name is missing.
once(client, "a");
// @ts-expect-error The consumer's name is missing.
once(client, "a", { store: "eu" });
// @ts-expect-error The transaction needs its adapter.
drizzlePg.transaction((tx) => receipt.enqueue(tx, { id: "1" }));
// @ts-expect-error This is the adapter of another library.
knex.transaction(async (tx) => fromKysely(tx));
// @ts-expect-error A producer passes the schema's input.
receipt.enqueue(client, { id: 1 });
// @ts-expect-error The payload has the wrong type.
count.enqueue(database, "1");

const worker = new Worker({ database: "app.db" });
worker.handle(receipt, (job) => job.payload.id satisfies number);
// @ts-expect-error A handler receives the schema's output.
worker.handle(receipt, (job: Job<{ id: string }>) => job);
drain(worker, database);
worker.run({ once: true }).then(() => worker.stop() satisfies Promise<void>);

count.enqueueMany(withSchema(client, "outbox"), [1, 2], { delay: 1 }) satisfies Promise<string[]>;
count.enqueueMany(database, [1, 2]) satisfies string[];
// @ts-expect-error The key would be the same for every job.
count.enqueueMany(client, [1, 2], { uniqueKey: 1 });

type Order = { at: Date; cents: bigint; lines: { due?: Date }[]; pair: [Date, undefined]; state: "new" | null };
const order = defineJob<Order>({ queue: "mail", type: "order" });
defineJob<Order, JsonForm<Order>>({ queue: "mail", type: "order" }) satisfies typeof order;
order.enqueue(client, { at: new Date(), cents: 1n, lines: [], pair: [new Date(), undefined], state: null });
type Received = { at: string; cents: number | bigint; lines: { due?: string }[]; pair: [string, null]; state: "new" | null };
worker.handle(order, ({ payload }) => payload satisfies Received);
// @ts-expect-error A Date arrives as a string.
worker.handle(order, ({ payload }) => payload.at.getTime());
// @ts-expect-error A Date arrives as a string.
worker.handler<Order>("order", ({ payload }) => payload.at.getTime());
// @ts-expect-error A Date arrives as a string.
worker.handler("order", (job: Job<Order>) => job);
// @ts-expect-error The handler's type must be a JSON form.
defineJob<Order, Order>({ queue: "mail", type: "order" });

type Json = string | number | boolean | null | Json[] | { [key: string]: Json };
type UserId = string & { brand: "user" };
interface Tree {
  id: UserId;
  children: Tree[];
  note?: string;
  extra: Record<string, unknown>;
  free: unknown;
}
const define = <Input,>() => defineJob<Input>({ queue: "mail", type: "a" });
worker.handle(define<Json>(), ({ payload }) => payload satisfies Json);
worker.handle(define<Tree>(), ({ payload }) => payload satisfies Tree);
worker.handle(define<any>(), ({ payload }) => payload.anything);
worker.handle(define<void>(), ({ payload }) => payload satisfies null);
worker.handle(define<{ a: string } | undefined>(), ({ payload }) => payload satisfies { a: string } | null);
worker.handler("tree", (job: Job<Tree>) => job);
worker.handler("order", (job: Job<Received>) => job);
worker.handler<Tree>("tree", (job: Job<Tree>) => job);
