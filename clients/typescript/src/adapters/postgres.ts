// The adapter for postgres.js.

import type { Executor, Row } from "../executor.js";
import { checkLibrary } from "../unsupported.js";

interface PostgresTransaction {
  unsafe(sql: string, values: never[]): PromiseLike<readonly object[] & { count: number | null }>;
}

/** Adapts the argument of `sql.begin`, a reserved connection, or the `sql` instance. */
export function fromPostgres(tx: PostgresTransaction): Executor {
  checkLibrary("postgres.js", tx);
  return {
    dialect: "postgres",
    run: async (sql, values) => (await tx.unsafe(sql, values as never[])).count ?? 0,
    query: async (sql, values) => [...(await tx.unsafe(sql, values as never[]))] as Row[],
  };
}
