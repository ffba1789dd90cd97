// The adapter for Kysely.

import { randomUUID } from "node:crypto";

import { type Executor, type Row, withDetails } from "../executor.js";
import type { Parameter } from "../statement.js";
import { checkLibrary, unsupportedDatabase } from "../unsupported.js";

interface KyselyTransaction {
  readonly isTransaction: boolean;
  withoutPlugins(): {
    executeQuery(query: never): Promise<{ rows: unknown[]; numAffectedRows?: bigint | undefined }>;
  };
}

interface QueryBuilder {
  selectNoFrom(select: (builder: { val(value: number): { as(alias: string): unknown } }) => unknown): {
    compile(): { sql: string };
  };
}

/** Kysely does not name its dialect, but each dialect compiles the same query differently. */
const DIALECTS = new Map<string, Executor["dialect"]>([
  ['select $1 as "a"', "postgres"],
  ["select ? as `a`", "mysql"],
  ['select ? as "a"', "sqlite"],
]);

/** Adapts a Kysely transaction, or a Kysely instance. */
export function fromKysely(tx: KyselyTransaction): Executor {
  checkLibrary("Kysely", tx);
  const sample = (tx as unknown as QueryBuilder).selectNoFrom((builder) => builder.val(1).as("a"));
  const dialect = DIALECTS.get(sample.compile().sql);
  if (!dialect) throw unsupportedDatabase("Kysely");
  // This is the result of `CompiledQuery.raw`, so that this package need not import Kysely.
  const execute = (sql: string, parameters: Parameter[]) => {
    const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
    // Plugins can change the values in a result, for example by parsing JSON.
    return tx.withoutPlugins().executeQuery({ sql, parameters, query, queryId: { queryId: randomUUID() } } as never);
  };
  const executor: Executor = {
    dialect,
    // Some versions of Kysely run the queries of a transaction that has ended, so the server's answer is better where
    // there is one.
    inTransaction: dialect === "sqlite" ? tx.isTransaction : undefined,
    run: async (sql, values) => Number((await execute(sql, values)).numAffectedRows ?? 0),
    query: async (sql, values) => (await execute(sql, values)).rows as Row[],
  };
  return withDetails(executor, { transaction: dialect === "mysql" && tx.isTransaction ? tx : undefined });
}
