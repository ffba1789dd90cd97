"""Creates and upgrades the outbox tables, without the `outbox` binary."""

import re
from functools import cache
from typing import Literal

from . import _packaged_sql
from . import _validate as validate
from ._driver_adapters import is_mysql_error
from ._session import AsyncSession, BlockingSession, Session, run_blocking
from ._sources import has_table, is_source
from ._statement import Statement, quoted

__all__ = ["include_object", "migrate", "migrate_async", "migration_sql"]

_scripts = cache(_packaged_sql.load)

# MySQL's ER_CANT_CHANGE_TX_CHARACTERISTICS.
_TRANSACTION_IN_PROGRESS = 1568


def migrate(conn: object, *, schema: str | None = None, source: bool = False) -> None:
    """Applies the migrations that the database does not have yet. Several processes may do so at once.

    If `conn` has a transaction, you must commit it. Otherwise the migrations commit together, and a SQLite
    file is switched to WAL mode. `schema` is for PostgreSQL, where the default is `public`.

    A MySQL database gets the tables of a source, and `conn` must not have an open transaction. A SQLite file
    or PostgreSQL schema gets them with `source`.
    """
    run_blocking(_migrate(BlockingSession(conn), schema, source))


async def migrate_async(conn: object, *, schema: str | None = None, source: bool = False) -> None:
    """Like `migrate`, for an async connection or session."""
    await _migrate(AsyncSession(conn), schema, source)


def migration_sql(
    dialect: Literal["postgresql", "postgres", "sqlite", "mysql", "mariadb"],
    after: int = 0,
    *,
    schema: str | None = None,
    source: bool = False,
) -> str:
    """Returns the migrations that are newer than version `after`, as a script without BEGIN and COMMIT.

    The PostgreSQL script is one statement, which skips the migrations that the database already has. The
    SQLite script cannot do that, so save it in a file instead of calling this function in a migration.
    The script of a source, which you get for MySQL or with `source`, can run repeatedly.
    """
    suffix = "-source" if source else ""
    names = {
        "postgresql": f"postgres{suffix}",
        "postgres": f"postgres{suffix}",
        "sqlite": f"sqlite{suffix}",
        "mysql": "mysql",
        "mariadb": "mysql",
    }
    if dialect not in names:
        raise ValueError(f"dialect: is {dialect!r}, must be 'postgresql', 'sqlite' or 'mysql'")
    after = validate.integer("after", after, 0, 2**31 - 1)
    script = "".join(sql for version, sql in _scripts()[names[dialect]] if not 0 < version <= after)
    if not dialect.startswith("postgres"):
        if schema is None:
            return script
        if dialect == "sqlite":
            raise ValueError("schema: SQLite has no schemas; leave it out")
        raise ValueError("schema: on MySQL, the script uses the connection's database; leave it out")
    name = "public" if schema is None else validate.text("schema", schema, 63)
    if "$outbox" in name:
        raise ValueError("schema: must not contain $outbox, which the script uses as a quote")
    values = {
        "{schema}": quoted(name, "postgresql"),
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


async def _migrate(db: Session, schema: str | None, source: bool) -> None:
    match dialect := await db.dialect():
        case "postgresql":
            script = migration_sql(dialect, schema=schema, source=source)
            await _require_same_kind(db, source, schema or "public")
            await db.execute_script(script)
        case "mysql":
            await _migrate_mysql(db, migration_sql(dialect, schema=schema))
        case "sqlite":
            await _migrate_sqlite(db, schema, source)


async def _migrate_mysql(db: Session, script: str) -> None:
    try:
        # The server rejects this statement in any open transaction.
        await db.execute_script("SET TRANSACTION READ WRITE")
    except Exception as error:
        if not is_mysql_error(error, _TRANSACTION_IN_PROGRESS):
            raise
        raise ValueError(
            "conn: has an open transaction, which MySQL would commit to create the tables; commit it first, "
            "or in Alembic, call migrate inside `with op.get_context().autocommit_block():`"
        ) from None
    await db.execute_script(script)
    await db.execute_script("COMMIT AND NO CHAIN NO RELEASE")


async def _migrate_sqlite(db: Session, schema: str | None, source: bool) -> None:
    # For a store, this only creates the table that records the migrations.
    repeatable_script = migration_sql("sqlite", after=2**31 - 1, schema=schema, source=source)
    owns_transaction = await _begin(db)
    try:
        await _require_same_kind(db, source)
        await db.execute_script(repeatable_script)
        if not source:
            select_newest = "SELECT coalesce(max(version), 0) FROM _outbox_migrations"
            [(newest,)] = await db.query(Statement((), sqlite=(select_newest, [])))
            await db.execute_script(migration_sql("sqlite", after=newest))
        if owns_transaction:
            await db.execute_script("COMMIT;")
    except BaseException:
        if owns_transaction:
            await _run_unless(db, "ROLLBACK", "no transaction is active")
        raise


async def _require_same_kind(db: Session, source: bool, schema: str | None = None) -> None:
    """Without a schema, the database is a SQLite file."""
    place, other = ("this file", "file") if schema is None else (f"the schema {schema!r}", "schema")
    if source and await has_table(db, "outbox_queues", schema):
        raise ValueError(f"source: {place} is already a store; leave the option out, or use another {other}")
    if not source and await is_source(db, schema):
        raise ValueError(f"source: {place} is a source, which cannot become a store; pass source=True")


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
