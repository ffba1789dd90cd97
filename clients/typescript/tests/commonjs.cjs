// Runs a job with the CommonJS build, which Jest loads.

const assert = require("node:assert/strict");
const { log } = require("node:console");

const Database = require("better-sqlite3");
const { defineJob, migrate, Worker } = require("outbox-client");

assert.match(require.resolve("outbox-client"), /dist.cjs.index\.js$/);
for (const path of ["testing", "opentelemetry", "drizzle", "knex", "kysely", "postgres", "prisma", "sequelize"]) {
  assert.ok(Object.keys(require(`outbox-client/${path}`)).length > 0);
}

async function main() {
  const db = new Database("commonjs.db");
  await migrate(db);
  const greet = defineJob({ queue: "mail", type: "greet" });
  greet.enqueue(db, "CommonJS");
  const worker = new Worker({ database: "commonjs.db" });
  worker.handle(greet, (job) => {
    log("Hello,", job.payload);
    worker.stop();
  });
  await worker.run();
}

main();
