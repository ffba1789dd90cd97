"""Creates and upgrades the outbox tables, without the `outbox` binary."""

import re
from functools import cache
from typing import Literal

from . import _packaged_sql
from . import _validate as validate
from ._session import AsyncSession, BlockingSession, Session, run_blocking
from ._statement import Statement, qualified

__all__ = ["include_object", "migrate", "migrate_async", "migration_sql"]

_scripts = cache(_packaged_sql.load)


def migrate(conn: object, *, schema: str | None = None) -> None:
    """Applies the migrations that the database does not have yet. Several processes may do so at once.

    If `conn` has a transaction, you must commit it. Otherwise the migrations commit together, and a SQLite
    file is switched to WAL mode. `schema` is for PostgreSQL, where the default is `public`.
    """
    run_blocking(_migrate(BlockingSession(conn), schema))


async def migrate_async(conn: object, *, schema: str | None = None) -> None:
    """Like `migrate`, for an async connection or session."""
    await _migrate(AsyncSession(conn), schema)


def migration_sql(
    dialect: Literal["postgresql", "postgres", "sqlite"], after: int = 0, *, schema: str | None = None
) -> str:
    """Returns the migrations that are newer than version `after`, as a script without BEGIN and COMMIT.

    The PostgreSQL script is one statement, which skips the migrations that the database already has. The
    SQLite script cannot do that, so save it in a file instead of calling this function in a migration.
    """
    if dialect not in ("postgresql", "postgres", "sqlite"):
        raise ValueError(f"dialect: is {dialect!r}, must be 'postgresql' or 'sqlite'")
    after = validate.integer("after", after, 0, 2**31 - 1)
    parts = _scripts()["sqlite" if dialect == "sqlite" else "postgres"]
    script = "".join(sql for version, sql in parts if not 0 < version <= after)
    if dialect == "sqlite":
        if schema is not None:
            raise ValueError("schema: SQLite has no schemas; leave it out")
        return script
    name = "public" if schema is None else validate.text("schema", schema, 63)
    if "$outbox" in name:
        raise ValueError("schema: must not contain $outbox, which the script uses as a quote")
    values = {
        "{schema}": qualified(None, name),
        "{schema_literal}": "'" + name.replace("'", "''") + "'",
        "{after}": str(after),
    }
    return re.sub(r"\{\w+\}", lambda match: values.get(match[0], match[0]), script)


def include_object(item: object, name: str | None, type_: str, reflected: bool, compare_to: object) -> bool:
    """Hides the outbox tables from Alembic's autogenerate. Pass it to `context.configure`."""
    return type_ != "table" or name not in _table_names()


@cache
def _table_names() -> frozenset[str]:
    sql = "".join(sql for script in _scripts().values() for _, sql in script)
    return frozenset(re.findall(r"(?i)create table (?:if not exists )?(?:\{schema\}\.)?(_?outbox_\w+)", sql))


async def _migrate(db: Session, schema: str | None) -> None:
    if await db.dialect() == "postgresql":
        await db.execute_script(migration_sql("postgresql", schema=schema))
        return
    create_migrations_table = migration_sql("sqlite", after=2**31 - 1, schema=schema)
    owns_transaction = await _begin(db)
    try:
        await db.execute_script(create_migrations_table)
        [(newest,)] = await db.query(_sqlite("SELECT coalesce(max(version), 0) FROM _outbox_migrations"))
        await db.execute_script(migration_sql("sqlite", after=newest))
        if owns_transaction:
            await db.execute_script("COMMIT;")
    except BaseException:
        if owns_transaction:
            await _run_unless(db, "ROLLBACK", "no transaction is active")
        raise


async def _begin(db: Session) -> bool:
    """Returns false if the caller has a transaction. Drivers also report those that they have yet to send."""
    # SQLite does not wait for this lock. If nothing else switches the file, the worker's engine does.
    await _run_unless(db, "PRAGMA journal_mode = WAL", "within a transaction", "database is locked")
    return await _run_unless(db, "BEGIN IMMEDIATE", "within a transaction")


async def _run_unless(db: Session, sql: str, *expected_errors: str) -> bool:
    try:
        await db.execute_script(f"{sql};")
    except Exception as error:
        if any(text in str(error) for text in expected_errors):
            return False
        raise
    return True


def _sqlite(sql: str) -> Statement:
    return Statement("", (sql, []), (sql, []))
