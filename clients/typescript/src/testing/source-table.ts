// The jobs of a source, for the test helpers. A source has no column for a job's state. A finished row
// is therefore deleted, and a snoozed one gets the mark `held`, with which the relay marks a job that it has taken.

import { isUtf8 } from "node:buffer";

import type { Driver } from "../drivers.js";
import type { Executor } from "../executor.js";
import { millisecondsOf, PAYLOADS, SNOOZED, toJobInfo } from "../job-info.js";
import { MYSQL_NOW_US } from "../mysql/insert.js";
import { MysqlSession, type TextRow } from "../mysql/session.js";
import { mysqlTable } from "../mysql/sql.js";
import { DIALECTS, qualified, type StoreDialect } from "../statement.js";
import type { TestRow, TestTable } from "./table.js";

/** The parts that differ between the databases. */
interface SourceDialect {
  table: string;
  columns: string;
  /** The order of insertion. */
  order: string;
  query(sql: string): Promise<TextRow[]>;
  /** Returns the condition for one row. */
  matches: (row: SourceRow) => string;
  /** Returns the assignment that makes a job due in this many seconds. */
  postpone(seconds: number): string;
  copyPayload(from: TestRow, to: TestRow): string;
}

/** `inserted` is the column `inserted_us`, if the row has an id of its own. */
type SourceRow = TestRow & { inserted?: string | null };

const hasSeq = (row: TestRow) => `seq = ${row.seq}`;

const JSON_MEDIA_TYPE = /^\s*(application\/json|[^;]*\+json)\s*(;|$)/i;

export function sourceTable(driver: Driver, schema: string | undefined): TestTable {
  const { executor } = driver;
  const dialect = executor?.dialect === "mysql" ? mysqlDialect(executor, schema) : standardDialect(driver, schema);
  const { table, matches } = dialect;
  const run = async (sql: string) => driver.run(sql, []);
  const hasSame = (column: string, row: TestRow) => `${column} = (SELECT ${column} FROM ${table} WHERE ${matches(row)})`;
  const select = async (where: string) => {
    const sql = `SELECT ${dialect.columns} FROM ${table} AS task WHERE ${where} ORDER BY ${dialect.order}`;
    return (await dialect.query(sql)).map(toTestRow);
  };
  return {
    isSource: true,
    async select(filter) {
      if (filter && "sameAs" in filter) return select(matches(filter.sameAs));
      const rows = await select(filter ? hasSame("aggregate_id", filter.sameKeyAs) : "true");
      // MySQL and PostgreSQL accept a repeated id, and the relay drops that row.
      return [...Map.groupBy(rows, (row) => row.id).values()].flatMap((copies) => copies.slice(0, 1));
    },
    async complete(row, receipt) {
      // The rows are found first, because a DELETE that scans the table would wait for those of other tests.
      const copies = await select(`${matches(row)} OR ${hasSame("id", row)}`);
      for (const { seq } of copies) await run(`DELETE FROM ${table} WHERE seq = ${seq}`);
      return [toJobInfo({ ...row, status: "PUBLISHED", receipt, settled: String(Date.now()) })];
    },
    snooze: (row, seconds) => run(`UPDATE ${table} SET held = true, ${dialect.postpone(seconds)} WHERE ${matches(row)}`),
    copyPayload: (from, to) => run(dialect.copyPayload(from, to)),
    // MySQL's option sql_safe_updates needs a condition on a key.
    deleteAll: () => run(`DELETE FROM ${table} WHERE seq > 0`),
  };
}

function toTestRow({ held, ...row }: TextRow): TestRow {
  const state = { status: "PENDING", failures: "0", receipt: null, settled: null, failed: null };
  // The relay gives an id to a row from your own SQL.
  const id = row.id ?? `00000000-0000-8000-8000-${Number(row.seq).toString(16).padStart(12, "0")}`;
  return { ...row, ...state, id, queue: row.queue || "default", updated: row.created, error: held === "0" ? null : SNOOZED } as TestRow;
}

/** On PostgreSQL and SQLite, a source has the event columns of a store. */
function standardDialect(driver: Driver, schema: string | undefined): SourceDialect {
  const dialect = driver.dialect as StoreDialect;
  const isPostgres = dialect === "postgres";
  const { now, millisecond } = DIALECTS[dialect];
  const table = qualified(schema, "outbox_tasks");
  const texts = Object.entries({
    id: "id",
    headers: "headers",
    seq: "seq",
    held: "CAST(held AS int)",
    priority: "coalesce(priority, 0)",
    retries: "max_retries",
    inserted: "CASE WHEN id IS NOT NULL THEN inserted_us END",
    created: "inserted_us / 1000",
    ready: `CASE WHEN available_at > ${now} THEN 0 ELSE 1 END`,
  });
  const columns = `queue, event_type AS type, aggregate_type AS keytype, aggregate_id AS keyid, ${PAYLOADS[dialect]},
    ${millisecondsOf(dialect, "available_at")} AS due, ${texts.map(([alias, text]) => `CAST(${text} AS text) AS ${alias}`).join(", ")}`;
  const payload = `payload, content_type, headers${isPostgres ? ", payload_bytes" : ""}`;
  // On PostgreSQL, a commit can give a row another `seq`.
  const matches = (row: SourceRow) => (isPostgres && row.inserted ? `id = '${row.id}' AND inserted_us = ${row.inserted}` : hasSeq(row));
  return {
    table,
    columns,
    order: isPostgres ? "inserted_us, task.seq" : "task.seq",
    query: async (sql) => (await driver.query(sql, [])) as TextRow[],
    matches,
    postpone: (seconds) => `available_at = ${now} + ${Math.ceil(seconds * 1000)} * ${millisecond}`,
    copyPayload: (from, to) =>
      `UPDATE ${table} SET (${payload}) = (SELECT ${payload} FROM ${table} WHERE ${matches(from)}) WHERE ${matches(to)}`,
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
    const { media, head, tail, size, ...rest } = { ...row, ...Object.fromEntries(decoded) } as TextRow;
    const hex = size === null ? null : `${head ?? ""}${tail ?? ""}`;
    const payload = hex === null ? null : Buffer.from(hex, "hex");
    const isText = payload !== null && isUtf8(payload) && JSON_MEDIA_TYPE.test(media ?? "application/json");
    return {
      ...rest,
      ...(isText ? { json: payload.toString(), hex: null } : { json: null, hex }),
    };
  };
  const session = new MysqlSession(executor);
  return {
    table,
    columns,
    order: "task.seq",
    query: async (sql) => (await session.query(sql)).map(decode),
    matches: hasSeq,
    postpone(seconds) {
      const roundedUp = `(${MYSQL_NOW_US} - inserted_us + ${Math.ceil(seconds * 1e6)} + 999999) DIV 1000000`;
      return `delay_seconds = ${seconds === 0 ? "NULL" : roundedUp}`;
    },
    copyPayload: (from, to) => `UPDATE ${table} AS job JOIN ${table} AS newest ON newest.seq = ${from.seq}
      SET job.payload = newest.payload, job.content_type = newest.content_type, job.headers = newest.headers
      WHERE job.seq = ${to.seq}`,
  };
}
