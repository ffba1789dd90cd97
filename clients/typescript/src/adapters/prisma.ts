// The adapter for Prisma.

import { setImmediate } from "node:timers/promises";

import { type Executor, type Row, withDetails } from "../executor.js";
import { isMysqlError } from "../mysql/sql.js";
import { checkLibrary, unsupportedDatabase } from "../unsupported.js";

interface PrismaTransaction {
  $executeRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<number>;
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
}

const DIALECTS = new Map<string, Executor["dialect"]>([
  ["postgresql", "postgres"],
  ["postgres", "postgres"],
  ["mysql", "mysql"],
  ["sqlite", "sqlite"],
]);

/** Adapts the argument of an interactive `$transaction`, or a `PrismaClient`. */
export function fromPrisma(tx: PrismaTransaction): Executor {
  checkLibrary("Prisma", tx);
  // Prisma has no public way to identify its database.
  const { _activeProvider: provider = "postgresql", $connect } = tx as { _activeProvider?: string; $connect?: unknown };
  const dialect = DIALECTS.get(provider);
  if (!dialect) throw unsupportedDatabase("Prisma");
  // Prisma batches the statements of one tick, and silently skips those that follow an error. On MySQL, the client
  // expects some errors, so each of its statements gets a tick of its own.
  const send = async <T>(statement: () => PromiseLike<T>) => {
    if (dialect === "mysql") await setImmediate();
    return statement();
  };
  const executor: Executor = {
    dialect,
    // Prisma removes `$connect` from a transaction's client, and rejects its queries after the transaction has ended.
    inTransaction: $connect === undefined,
    run: (sql, values) => send(() => tx.$executeRawUnsafe(sql, ...values)).catch(explainPreparedSavepoint),
    query: (sql, values) => send(() => tx.$queryRawUnsafe(sql, ...values)) as Promise<Row[]>,
  };
  return withDetails(executor, { transaction: executor.inTransaction ? tx : undefined });
}

/** Another test would not be enough. On MySQL, a ROLLBACK can overtake a statement while the driver prepares it. */
function explainPreparedSavepoint(error: unknown): never {
  if (!isMysqlError(error, "cannotPrepare")) throw error;
  throw new Error(
    "tx: cannot test for the transaction, because Prisma prepares every statement, and MySQL cannot prepare a savepoint; " +
      "create the client with new PrismaMariaDb(url, { useTextProtocol: true })",
    { cause: error },
  );
}
