// The adapter for postgres.js.

import { type Executor, type Row, withDetails } from "../executor.js";
import { checkLibrary } from "../unsupported.js";

interface PostgresTransaction {
  unsafe(sql: string, values: never[]): PromiseLike<readonly object[] & { count: number | null }>;
}

/** Adapts the argument of `sql.begin`, a reserved connection, or the `sql` instance. */
export function fromPostgres(tx: PostgresTransaction): Executor {
  checkLibrary("postgres.js", tx);
  const executor: Executor = {
    dialect: "postgres",
    run: async (sql, values) => (await tx.unsafe(sql, values as never[])).count ?? 0,
    query: async (sql, values) => [...(await tx.unsafe(sql, values as never[]))] as Row[],
  };
  return withDetails(executor, { keepsOrder: true, transaction: "savepoint" in tx ? tx : undefined });
}
