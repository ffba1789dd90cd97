// Finds the database's code in the error of any library.

interface LibraryError {
  code?: unknown;
  errno?: unknown;
  /** Sequelize has the driver's error here. */
  parent?: { code?: unknown; errno?: unknown };
  /** Prisma has the database's code in one of these. */
  meta?: { code?: unknown; driverAdapterError?: { cause?: { originalCode?: unknown } } };
}

const SQLSTATES = { insufficientPrivilege: "42501", undefinedColumn: "42703", undefinedType: "42704" };

/** `property` is where the driver has the code: `errno` on MySQL, and `code` on PostgreSQL. */
export function codeOf(error: unknown, property: "code" | "errno"): unknown {
  const { [property]: own, parent, meta } = Object(error) as LibraryError;
  return meta?.driverAdapterError?.cause?.originalCode ?? meta?.code ?? own ?? parent?.[property];
}

/** Whether PostgreSQL has reported this kind of error about an object. A message has the object's name in any language. */
export function isPostgresError(error: unknown, kind: keyof typeof SQLSTATES, object: string): boolean {
  return codeOf(error, "code") === SQLSTATES[kind] && String(error).includes(object);
}
