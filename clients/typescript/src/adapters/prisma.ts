// The adapter for Prisma.

import type { Executor, Row } from "../executor.js";
import { checkLibrary, unsupportedDatabase } from "../unsupported.js";

interface PrismaTransaction {
  $executeRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<number>;
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
}

/** Adapts the argument of an interactive `$transaction`, or a `PrismaClient`. */
export function fromPrisma(tx: PrismaTransaction): Executor {
  checkLibrary("Prisma", tx);
  // Prisma has no public way to identify its database.
  const { _activeProvider: provider = "postgresql", $connect } = tx as { _activeProvider?: string; $connect?: unknown };
  if (!["postgresql", "postgres", "sqlite"].includes(provider)) throw unsupportedDatabase("Prisma");
  return {
    dialect: provider === "sqlite" ? "sqlite" : "postgres",
    // Prisma removes `$connect` from a transaction's client, and rejects its queries after the transaction has ended.
    inTransaction: $connect === undefined,
    run: async (sql, values) => tx.$executeRawUnsafe(sql, ...values),
    query: async (sql, values) => (await tx.$queryRawUnsafe(sql, ...values)) as Row[],
  };
}
