// The jobs of a MySQL or SQLite source, for the test helpers. A source has no column for a job's state. A finished row
// is therefore deleted, and a snoozed one gets the mark `held`, with which the relay marks a job that it has taken.

import { isUtf8 } from "node:buffer";

import type { Driver } from "../drivers.js";
import type { Executor } from "../executor.js";
import { SNOOZED, SQLITE_PAYLOAD, toJobInfo } from "../job-info.js";
import { MYSQL_NOW_US } from "../mysql/insert.js";
import { MysqlSession, type TextRow } from "../mysql/session.js";
import { mysqlTable } from "../mysql/sql.js";
import { qualified, SQLITE_NOW } from "../statement.js";
import type { TestRow, TestTable } from "./table.js";

/** The parts that differ between the databases. */
interface SourceDialect {
  table: string;
  columns: string;
  query(sql: string): Promise<TextRow[]>;
  /** Returns the assignment that makes a job due in this many seconds. */
  postpone(seconds: number): string;
  copyPayload(fromSeq: string, toSeq: string): string;
}

const JSON_MEDIA_TYPE = /^\s*(application\/json|[^;]*\+json)\s*(;|$)/i;

export function sourceTable(driver: Driver, schema: string | undefined): TestTable {
  const { executor } = driver;
  const dialect = executor?.dialect === "mysql" ? mysqlDialect(executor, schema) : sqliteDialect(driver, schema);
  const { table } = dialect;
  const run = async (sql: string) => driver.run(sql, []);
  const hasSame = (column: string, row: TestRow) => `${column} = (SELECT ${column} FROM ${table} WHERE seq = ${row.seq})`;
  const select = async (where: string) => {
    const sql = `SELECT ${dialect.columns} FROM ${table} AS task WHERE ${where} ORDER BY task.seq`;
    return (await dialect.query(sql)).map(toTestRow);
  };
  return {
    isSource: true,
    async select(filter) {
      if (filter && "sameAs" in filter) return select(`seq = ${filter.sameAs.seq}`);
      const rows = await select(filter ? hasSame("aggregate_id", filter.sameKeyAs) : "true");
      // MySQL accepts a repeated id, and the relay drops that row.
      return [...Map.groupBy(rows, (row) => row.id).values()].flatMap((copies) => copies.slice(0, 1));
    },
    async complete(row, receipt) {
      // The rows are found first, because a DELETE that scans the table would wait for those of other tests.
      const copies = await select(`seq = ${row.seq} OR ${hasSame("id", row)}`);
      for (const { seq } of copies) await run(`DELETE FROM ${table} WHERE seq = ${seq}`);
      return [toJobInfo({ ...row, status: "PUBLISHED", receipt, settled: String(Date.now()) })];
    },
    snooze: (row, seconds) => run(`UPDATE ${table} SET held = 1, ${dialect.postpone(seconds)} WHERE seq = ${row.seq}`),
    copyPayload: (from, to) => run(dialect.copyPayload(from.seq, to.seq)),
    // MySQL's option sql_safe_updates needs a condition on a key.
    deleteAll: () => run(`DELETE FROM ${table} WHERE seq > 0`),
  };
}

function toTestRow({ held, ...row }: TextRow): TestRow {
  const state = { status: "PENDING", failures: "0", receipt: null, settled: null, failed: null };
  return { ...row, ...state, updated: row.created, error: held === "0" ? null : SNOOZED } as TestRow;
}

function sqliteDialect(driver: Driver, schema: string | undefined): SourceDialect {
  const table = qualified(schema, "outbox_tasks");
  const numbers = Object.entries({
    seq: "seq",
    held: "held",
    priority: "priority",
    retries: "max_retries",
    created: "inserted_us / 1000",
    due: "available_at",
    ready: `coalesce(available_at <= ${SQLITE_NOW}, 1)`,
  });
  const columns = `id, queue, event_type AS type, aggregate_type AS keytype, aggregate_id AS keyid, headers, ${SQLITE_PAYLOAD},
    ${numbers.map(([alias, number]) => `CAST(${number} AS text) AS ${alias}`).join(", ")}`;
  const payload = "payload, content_type, headers";
  return {
    table,
    columns,
    query: async (sql) => (await driver.query(sql, [])) as TextRow[],
    postpone: (seconds) => `available_at = ${SQLITE_NOW} + ${Math.ceil(seconds * 1000)}`,
    copyPayload: (from, to) =>
      `UPDATE ${table} SET (${payload}) = (SELECT ${payload} FROM ${table} WHERE seq = ${from}) WHERE seq = ${to}`,
  };
}

function mysqlDialect(executor: Executor, database: string | undefined): SourceDialect {
  const table = mysqlTable(database, "outbox_tasks");
  const dueUs = "inserted_us + IF(delay_seconds > 0, delay_seconds, NULL) * 1000000";
  const numbers = Object.entries({
    seq: "seq",
    held: "held",
    priority: "COALESCE(priority, 0)",
    retries: "max_retries",
    created: "inserted_us DIV 1000",
    due: `(${dueUs}) DIV 1000`,
    ready: `COALESCE(${dueUs} <= ${MYSQL_NOW_US}, 1)`,
  });
  const texts = Object.entries({
    id: "id",
    queue: "queue",
    type: "event_type",
    keytype: "aggregate_type",
    keyid: "aggregate_id",
    headers: "headers",
    media: "content_type",
  });
  const columns = [
    ...numbers.map(([alias, number]) => `CAST(${number} AS CHAR) AS ${alias}`),
    ...texts.map(([alias, text]) => `HEX(${text}) AS ${alias}`),
    // MariaDB returns NULL for a value beyond max_allowed_packet, which the whole payload could reach in this form.
    "HEX(LEFT(payload, LENGTH(payload) DIV 2)) AS head, HEX(SUBSTRING(payload, LENGTH(payload) DIV 2 + 1)) AS tail",
    "CAST(LENGTH(payload) AS CHAR) AS size",
  ].join(", ");
  const decode = (row: TextRow): TextRow => {
    // An empty text selects the default, as it does for the relay.
    const decoded = texts.map(([alias]) => [alias, Buffer.from(row[alias] ?? "", "hex").toString() || null]);
    const { id, queue, media, head, tail, size, ...rest } = { ...row, ...Object.fromEntries(decoded) } as TextRow;
    const hex = size === null ? null : `${head ?? ""}${tail ?? ""}`;
    const payload = hex === null ? null : Buffer.from(hex, "hex");
    const isText = payload !== null && isUtf8(payload) && JSON_MEDIA_TYPE.test(media ?? "application/json");
    return {
      ...rest,
      // The relay gives an id to a row from your own SQL.
      id: id ?? `00000000-0000-8000-8000-${Number(row.seq).toString(16).padStart(12, "0")}`,
      queue: queue ?? "default",
      ...(isText ? { json: payload.toString(), hex: null } : { json: null, hex }),
    };
  };
  const session = new MysqlSession(executor);
  return {
    table,
    columns,
    query: async (sql) => (await session.query(sql)).map(decode),
    postpone(seconds) {
      const roundedUp = `(${MYSQL_NOW_US} - inserted_us + ${Math.ceil(seconds * 1e6)} + 999999) DIV 1000000`;
      return `delay_seconds = ${seconds === 0 ? "NULL" : roundedUp}`;
    },
    copyPayload: (from, to) => `UPDATE ${table} AS job JOIN ${table} AS newest ON newest.seq = ${from}
      SET job.payload = newest.payload, job.content_type = newest.content_type, job.headers = newest.headers
      WHERE job.seq = ${to}`,
  };
}
