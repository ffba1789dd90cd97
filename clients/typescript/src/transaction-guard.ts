// Keeps a write on PostgreSQL from committing on its own. Some libraries still run the statements of a transaction that
// has ended. A test before the write is not enough, because another task can send the ROLLBACK between the two.

import { detailsOf, type Executor } from "./executor.js";
import type { Statement, Written } from "./statement.js";

/** Identifies a transaction on its connection. */
const START_TIME = "extract(epoch FROM transaction_timestamp())::text";

const MARK = `SELECT set_config('outbox.transaction', ${START_TIME}, true) AS started`;

/** A statement outside a transaction does not see the mark of the previous one. */
const IS_MARKED = `current_setting('outbox.transaction', true) = ${START_TIME}`;

/** By a library's transaction object. They also reveal that a pool has given the connection to another transaction. */
const startTimes = new WeakMap<object, string>();

/**
 * Runs the statement only in an open transaction, which must be the executor's own if it has one.
 *
 * @returns `null` if the statement did not run.
 */
export async function runInTransaction(executor: Executor, statement: Statement<unknown>): Promise<Written | null> {
  const [sql, values] = statement.postgres;
  const { transaction, keepsOrder } = detailsOf(executor);
  const startTime = transaction && startTimes.get(transaction);
  const condition = startTime ? `${START_TIME} = '${startTime}'` : IS_MARKED;
  const returnsId = statement.selectSqliteId !== undefined;
  const write = returnsId ? sql(condition) : sql(condition).replace(/^INSERT.*/s, "$& RETURNING 1");
  const marked = startTime ? undefined : executor.query(MARK, []);
  // If possible, the write is queued at once, so that a call that is not awaited still precedes the COMMIT.
  if (!keepsOrder) await marked;
  const [, [row]] = await Promise.all([
    marked,
    executor.query(
      `WITH written AS (${write})
      SELECT count(*)::text AS changed, ${returnsId ? "min(id) AS id," : ""}
        CASE WHEN ${condition} THEN ${START_TIME} END AS started FROM written`,
      values,
    ),
  ]);
  if (typeof row?.started !== "string") return null;
  if (transaction) startTimes.set(transaction, row.started);
  return { changedRows: Number(row.changed), id: row.id };
}
