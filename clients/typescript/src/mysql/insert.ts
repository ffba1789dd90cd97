// Inserts rows into a source on MySQL or MariaDB, as the outbox-schema crate does.

import type { Due } from "../due.js";
import type { StoredPayload } from "../payload.js";
import { offsetGrantError } from "../source.js";
import type { MysqlSession } from "./session.js";
import { BYTES, encodeBytes, isMysqlError, mysqlTable } from "./sql.js";

/** The columns that the rows of one call share. */
export interface SharedColumns {
  queue: string;
  aggregateType: string;
  eventType: string | null;
  contentType: string | null;
  headers: string | null;
  destination: string | null;
  maxRetries: string | null;
  priority: string;
}

export interface NewRow {
  id: string;
  aggregateId: string;
  payload: StoredPayload;
}

const COLUMNS = `priority, max_retries, delay_seconds,
  id, queue, aggregate_type, aggregate_id, event_type, content_type, headers, destination, payload`;

/** The server closes the connection if a statement exceeds `max_allowed_packet`, so stay far below its usual values. */
const MAX_STATEMENT_BYTES = 1 << 20;

/** An upper bound for the SQL of one row, and for the rest of the statement. */
const ROW_OVERHEAD_BYTES = 600;

const SPLIT_NEEDS_TRANSACTION =
  "and this batch needs several statements, so an error could leave a part of it; begin a transaction first";

export const MYSQL_NOW_US = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";

export async function insertRows(
  session: MysqlSession,
  database: string | undefined,
  shared: SharedColumns,
  due: Due,
  rows: NewRow[],
): Promise<void> {
  const { queue, aggregateType, eventType, headers, destination } = shared;
  const table = mysqlTable(database, "outbox_tasks");
  const delayUs = "delay" in due ? "CAST(? AS SIGNED) * 1000" : `CAST(? AS SIGNED) * 1000 - ${MYSQL_NOW_US}`;
  const delaySeconds = `NULLIF(GREATEST((${delayUs} + 999999) DIV 1000000, 0), 0)`;
  const rowSql = (guard: string) => `(CAST(? AS SIGNED) + ${guard}, ?, ${delaySeconds}${`, ${BYTES}`.repeat(9)})`;
  const statements = split(
    rows.map(({ id, aggregateId, payload }) => {
      // Without a content type, the relay would label bytes that happen to parse as `application/json`.
      const contentType = shared.contentType ?? (Buffer.isBuffer(payload) ? "application/octet-stream" : null);
      const texts = [id, queue, aggregateType, aggregateId, eventType, contentType, headers, destination, payload];
      return [shared.priority, shared.maxRetries, String("delay" in due ? due.delay : due.time), ...texts.map(encodeBytes)];
    }),
  );
  const largest = Math.max(...statements.map(({ bytes }) => bytes));
  if (largest > MAX_STATEMENT_BYTES) await checkPacketSize(session, largest);
  for (const { rows } of statements) {
    const sql = (guard: string) =>
      `INSERT INTO ${table} (${COLUMNS}) VALUES ${rowSql(guard)}${`, ${rowSql("0")}`.repeat(rows.length - 1)}`;
    await session.write(sql, rows.flat(), statements.length > 1 ? SPLIT_NEEDS_TRANSACTION : undefined);
  }
}

/** Returns what the source adds to the id of an idempotency key. */
export async function readOffset(session: MysqlSession, database: string | undefined): Promise<number> {
  const [tasks, reader] = [mysqlTable(database, "outbox_tasks"), mysqlTable(database, "outbox_reader")];
  // A user that may only insert can run this, but cannot see outbox_reader.
  const marks = await session.query(`SHOW FULL COLUMNS FROM ${tasks} WHERE \`Comment\` = 'Keys use outbox_reader.id_offset'`);
  if (marks.length === 0) return 0;
  // If only outbox_tasks was created again, outbox_reader can lack the column. The name then refers to the outer query's.
  const sql = `SELECT CAST((SELECT id_offset FROM ${reader}) AS CHAR) AS amount FROM (SELECT 0 AS id_offset) AS version_1`;
  const [row] = await session.query(sql).catch((error: unknown) => {
    if (!isMysqlError(error, "tableAccessDenied") && !isMysqlError(error, "columnAccessDenied")) throw error;
    throw offsetGrantError(reader, error);
  });
  if (typeof row?.amount === "string") return Number(row.amount);
  throw new Error(
    "cannot enqueue with an idempotency key: outbox_reader has lost its row, as it does in a dump of the schema; " +
      "call migrate, or run `outbox migrate up`",
  );
}

/** A row that is larger than MAX_STATEMENT_BYTES gets a statement of its own. */
function split(rows: (string | null)[][]): { rows: (string | null)[][]; bytes: number }[] {
  const statements: ReturnType<typeof split> = [];
  for (const row of rows) {
    const bytes = row.reduce((sum, value) => sum + (value?.length ?? 0), ROW_OVERHEAD_BYTES);
    const last = statements.at(-1);
    if (last && last.bytes + bytes <= MAX_STATEMENT_BYTES) {
      last.rows.push(row);
      last.bytes += bytes;
    } else {
      statements.push({ rows: [row], bytes });
    }
  }
  return statements;
}

async function checkPacketSize(session: MysqlSession, bytes: number): Promise<void> {
  const [row] = await session.query("SELECT CAST(@@max_allowed_packet AS CHAR) AS bytes");
  if (bytes <= Number(row?.bytes)) return;
  throw new RangeError(
    `payload: needs a statement of ${bytes} bytes, but the server's max_allowed_packet is ${row?.bytes}; ` +
      "raise that setting, or store the data elsewhere and enqueue a reference to it",
  );
}
