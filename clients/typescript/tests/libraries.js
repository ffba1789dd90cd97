// Opens a database with each library that has an adapter. `transaction` commits unless its callback rejects.

import { PrismaBetterSqlite3 } from "@prisma/adapter-better-sqlite3";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { PrismaPg } from "@prisma/adapter-pg";
import Database from "better-sqlite3";
import knex from "knex";
import { CamelCasePlugin, Kysely, MysqlDialect, ParseJSONResultsPlugin, PostgresDialect, SqliteDialect } from "kysely";
import mysql from "mysql2";
import { fromPool } from "outbox-client";
import { fromDrizzle } from "outbox-client/drizzle";
import { fromKnex } from "outbox-client/knex";
import { fromKysely } from "outbox-client/kysely";
import { fromPostgres } from "outbox-client/postgres";
import { fromPrisma } from "outbox-client/prisma";
import { fromSequelize } from "outbox-client/sequelize";
import pg from "pg";
import postgres from "postgres";
import { Sequelize } from "sequelize";

import { mysqlOptions } from "./database.js";

const library = (adapt, transaction, close) => (db) => ({
  db,
  adapt,
  transaction: (callback) => transaction(db, callback),
  close: () => close(db),
});

const transact = (db, callback) => db.transaction(callback);
const withDrizzle = library(fromDrizzle, transact, (db) => db.$client.end());
const withKnex = library(fromKnex, transact, (db) => db.destroy());
const withSequelize = library(fromSequelize, transact, (db) => db.close());
const withPostgres = library(fromPostgres, (sql, callback) => sql.begin(callback), (sql) => sql.end());
const withKysely = library(fromKysely, (db, callback) => db.transaction().execute(callback), (db) => db.destroy());
const withPrisma = library(
  fromPrisma,
  (db, callback) => db.$transaction(callback, { maxWait: 60_000, timeout: 60_000 }),
  (db) => db.$disconnect(),
);

/** better-sqlite3 cannot await in a transaction, so this keeps an outer one open for the shared tests. */
async function transactAroundDrizzle(db, callback) {
  db.run("BEGIN IMMEDIATE");
  try {
    const result = await callback(db.transaction((tx) => tx));
    db.run("COMMIT");
    return result;
  } finally {
    if (db.$client.inTransaction) db.run("ROLLBACK");
  }
}

const withSyncDrizzle = library(fromDrizzle, transactAroundDrizzle, (db) => db.$client.close());
const drizzle = async (driver, client) => (await import(`drizzle-orm/${driver}`)).drizzle(client);
const prisma = async (name, adapter) => new (await import(name)).PrismaClient({ adapter });
const postgresJs = (url) => postgres(url, { transform: postgres.camel, onnotice() {} });
const plugins = [new CamelCasePlugin(), new ParseJSONResultsPlugin()];

export const POSTGRES = {
  "Drizzle with pg": async (url) => withDrizzle(await drizzle("node-postgres", url)),
  "Drizzle with postgres.js": async (url) => withDrizzle(await drizzle("postgres-js", postgresJs(url))),
  Prisma: async (url) => withPrisma(await prisma("@prisma/client", new PrismaPg({ connectionString: url }))),
  Knex: (url) => withKnex(knex({ client: "pg", connection: url })),
  Kysely: (url) =>
    withKysely(new Kysely({ dialect: new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) }), plugins })),
  Sequelize: (url) => withSequelize(new Sequelize(url, { logging: false })),
  "postgres.js": (url) => withPostgres(postgresJs(url)),
};

/** Takes a pool, and a function that turns one of its connections into the argument for the client. */
function withMysql2(pool, unwrap) {
  const transaction = async (callback) => {
    const conn = await pool.getConnection();
    await conn.beginTransaction();
    try {
      const result = await callback(unwrap(conn));
      await conn.commit();
      return result;
    } catch (error) {
      await conn.rollback();
      throw error;
    } finally {
      conn.release();
    }
  };
  return { db: fromPool(pool), adapt: (conn) => conn, transaction, close: () => pool.end() };
}

const mysqlPool = (url, options) => mysql.createPool({ ...mysqlOptions(url), ...options });

// Each of these changes how mysql2 sends a statement or returns its rows.
const UNUSUAL = {
  charset: "latin1",
  rowsAsArray: true,
  nestTables: true,
  namedPlaceholders: true,
  supportBigNumbers: true,
  bigNumberStrings: true,
  typeCast: (field) => `cast ${field.string()}`,
  queryFormat: (sql) => sql,
  flags: ["-FOUND_ROWS"],
};

function sequelizeOnMysql(url) {
  const { user: username, socketPath, ...options } = mysqlOptions(url);
  return withSequelize(new Sequelize({ ...options, dialect: "mysql", username, dialectOptions: { socketPath }, logging: false }));
}

export const MYSQL = {
  mysql2: (url) => withMysql2(mysqlPool(url).promise(), (conn) => conn),
  "mysql2 with callbacks and unusual options": (url) => withMysql2(mysqlPool(url, UNUSUAL).promise(), (conn) => conn.connection),
  Drizzle: async (url) => withDrizzle(await drizzle("mysql2", mysqlPool(url, { rowsAsArray: true }).promise())),
  Prisma: async (url, useTextProtocol = true) =>
    withPrisma(await prisma("prisma-mysql-client", new PrismaMariaDb(mysqlOptions(url), { useTextProtocol }))),
  Knex: (url) => withKnex(knex({ client: "mysql2", version: "8.4.0", connection: { ...mysqlOptions(url), ...UNUSUAL, queryFormat: undefined } })),
  Kysely: (url) => {
    const pool = mysqlPool(url, { charset: "latin1", typeCast: false });
    return withKysely(new Kysely({ dialect: new MysqlDialect({ pool }), plugins }));
  },
  Sequelize: sequelizeOnMysql,
};

// The settings are those under "SQLite busy timeout" in the README.
const timeout = 30_000;
const openSqlite = (path) => new Database(path, { timeout });
// Sequelize has no option for the timeout, so it repeats the wait of 1 second.
const retry = { match: [/SQLITE_BUSY/], max: timeout / 1000, backoffExponent: 1 };

const knexOn = (client, configure) => (filename) => {
  const pool = { afterCreate: (conn, done) => (configure(conn), done(null, conn)) };
  return withKnex(knex({ client, connection: { filename }, pool, useNullAsDefault: true }));
};

export const SQLITE = {
  Drizzle: async (path) => withSyncDrizzle(await drizzle("better-sqlite3", openSqlite(path))),
  Prisma: async (url) => withPrisma(await prisma("prisma-sqlite-client", new PrismaBetterSqlite3({ url, timeout }))),
  "Knex with better-sqlite3": knexOn("better-sqlite3", (conn) => conn.pragma(`busy_timeout = ${timeout}`)),
  "Knex with sqlite3": knexOn("sqlite3", (conn) => conn.configure("busyTimeout", timeout)),
  Kysely: (path) => withKysely(new Kysely({ dialect: new SqliteDialect({ database: openSqlite(path) }), plugins })),
  Sequelize: (storage) => withSequelize(new Sequelize({ dialect: "sqlite", storage, retry, logging: false })),
};

/** Returns the libraries for the relay's URL of a database, and the argument with which they open it. */
export function librariesFor(url) {
  if (url.startsWith("sqlite://")) return { libraries: Object.entries(SQLITE), location: url.slice("sqlite://".length) };
  return { libraries: Object.entries(url.startsWith("mysql://") ? MYSQL : POSTGRES), location: url };
}
