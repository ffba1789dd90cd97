// The adapter for postgres.js.

import { type Executor, postgresExecutor, withDetails } from "../executor.js";
import { checkLibrary } from "../unsupported.js";

interface PostgresTransaction {
  unsafe(sql: string, values: never[]): PromiseLike<readonly object[] & { count: number | null }>;
}

/** Adapts the argument of `sql.begin`, a reserved connection, or the `sql` instance. */
export function fromPostgres(tx: PostgresTransaction): Executor {
  checkLibrary("postgres.js", tx);
  const executor = postgresExecutor((sql, values) => tx.unsafe(sql, values as never[]));
  return withDetails(executor, { keepsOrder: true, transaction: "savepoint" in tx ? tx : undefined });
}
