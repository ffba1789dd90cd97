// Runs the statements of one call on MySQL or MariaDB, and keeps its writes from committing on their own.
//
// After a deadlock, the server rolls the transaction back and returns to autocommit mode, which most libraries do not
// notice. A savepoint reveals that mode, because it then disappears at once.

import { detailsOf, type Executor, noTransactionError } from "../executor.js";
import { failsWith } from "./sql.js";

export type TextRow = Record<string, string | null>;

/** The statement must evaluate `guard` first. That expression is 0, unless it makes the statement fail. */
type GuardedSql = (guard: string) => string;

/** After a statement has failed, ROW_COUNT() is -1, which is out of range for this sum. */
const FAIL_AFTER_ERROR = "CAST(CAST(0 AS UNSIGNED) + ROW_COUNT() AS SIGNED)";

/** The latest test of each transaction. Releasing a savepoint would also remove that of a concurrent test. */
const latestTests = new WeakMap<object, Promise<unknown>>();

export class MysqlSession {
  /** If `autocommitError` is set, the writes need a transaction even if the executor does not belong to one. */
  constructor(
    private readonly executor: Executor,
    private readonly autocommitError?: string,
  ) {}

  /** Select only ASCII text. A library can be set up to return it as bytes. */
  async query(sql: string, values: (string | null)[] = []): Promise<TextRow[]> {
    const toText = (value: unknown) => (value instanceof Uint8Array ? Buffer.from(value).toString() : (value as string | null));
    const rows = await this.executor.query(sql, values);
    return rows.map((row) => Object.fromEntries(Object.entries(row).map(([name, value]) => [name, toText(value)])));
  }

  async write(sql: GuardedSql, values: (string | null)[], autocommitError = this.autocommitError): Promise<void> {
    const { executor } = this;
    const { transaction, keepsOrder } = detailsOf(executor);
    const run = (guard: string) => executor.run(sql(guard), values).catch(withoutStatement);
    const refuse = () => noTransactionError(transaction, autocommitError);
    if (!autocommitError && !transaction) return void (await run("0"));
    if (executor.inTransaction === false) throw refuse();
    if (keepsOrder) {
      // Another task's ROLLBACK cannot come between statements that are queued together.
      const [isAutocommit, written] = [testSavepoint(executor), run(FAIL_AFTER_ERROR)];
      await Promise.allSettled([isAutocommit, written]);
      if (await isAutocommit) throw refuse();
      return void (await written);
    }
    if (await testInTurn(executor)) throw refuse();
    await run("0");
  }
}

/** Resolves to whether the next statement would commit on its own. */
async function testSavepoint(executor: Executor): Promise<boolean> {
  const created = executor.run("SAVEPOINT outbox_check", []);
  if (!detailsOf(executor).keepsOrder) await created;
  const released = executor.run("RELEASE SAVEPOINT outbox_check", []);
  return failsWith("missingSavepoint", Promise.all([created, released]));
}

function testInTurn(executor: Executor): Promise<boolean> {
  const owner = detailsOf(executor).transaction ?? executor;
  const test = () => testSavepoint(executor);
  const result = (latestTests.get(owner) ?? Promise.resolve()).then(test, test);
  latestTests.set(owner, result);
  return result;
}

/** mysql2 adds the statement to its errors, with the payload in it. */
function withoutStatement(error: unknown): never {
  if (error instanceof Error && "sql" in error) delete error.sql;
  throw error;
}
