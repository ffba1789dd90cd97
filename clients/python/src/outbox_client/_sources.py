"""Recognizes a source, and refuses the calls that need a store."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

from ._driver_adapters import is_postgresql_error
from ._session import Session
from ._statement import Dialect, Statement, qualified, quoted

# A search path can have a store and a source, so this looks only in the schema that an enqueue would use.
_POSTGRESQL_HAS_TABLE = """SELECT 1 FROM pg_catalog.pg_class AS tasks
    JOIN pg_catalog.pg_class AS other USING (relnamespace)
    WHERE tasks.oid = to_regclass(CAST(? AS text)) AND other.relname = CAST(? AS text)"""
_SELECT_SCHEMA = """SELECT CAST(nspname AS text) FROM pg_catalog.pg_class AS tasks
    JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace WHERE tasks.oid = to_regclass('outbox_tasks')"""
_SQLITE_HAS_TABLE = "SELECT 1 FROM {database}sqlite_master WHERE type = 'table' AND name = ?"

# An aborted transaction allows no query after the statement, and one before it would slow a store down.
# This prefix is only parsed, so it needs no privilege. A source rejects it with an error of its own.
_REQUIRE_STORE = """WITH outbox_check AS (
    SELECT "outbox_store"."status" FROM CAST(NULL AS {schema}outbox_tasks) AS outbox_store) """
# That error has the name without quotes, in any language.
_MISSING_STORE_COLUMN = "outbox_store.status"
_UNDEFINED_COLUMN = "42703"


class SourceError(RuntimeError):
    """The call needs a store, but the connection belongs to a source. The call has written nothing.

    On PostgreSQL, it aborts the transaction, as any failed statement does.
    """


async def is_source(db: Session, schema: str | None = None) -> bool:
    return await db.dialect() == "mysql" or await has_table(db, "outbox_reader", schema)


async def has_table(db: Session, name: str, schema: str | None = None) -> bool:
    """Whether the SQLite file, or the PostgreSQL schema that has outbox_tasks, has this table."""
    tasks = _quoted_table(schema, "outbox_tasks", "postgresql")
    select = Statement((), (_POSTGRESQL_HAS_TABLE, [tasks, name]), (_SQLITE_HAS_TABLE, [name]), schema=schema)
    return bool(await db.query(select))


async def schema_in_search_path(db: Session) -> str | None:
    """Returns the schema in which a PostgreSQL connection finds outbox_tasks."""
    rows = await db.query(Statement((), (_SELECT_SCHEMA, [])))
    return str(rows[0][0]) if rows else None


async def run_on_store[T](
    db: Session, run: Callable[[Statement], Awaitable[T]], statement: Statement, action: str, fix: str
) -> T:
    """Runs a statement that uses a table or column which only a store has. `run` is a method of `db`."""
    if (dialect := await db.dialect()) != "mysql":
        assert statement.postgresql
        (sql, parameters), schema = statement.postgresql, next(iter(statement.target[:-1]), None)
        try:
            return await run(replace(statement, postgresql=(_REQUIRE_STORE + sql, parameters), schema=schema))
        except Exception as error:
            # A read before the transaction's first write could make that write fail with SQLITE_BUSY.
            if not (await is_source(db, schema) if dialect == "sqlite" else _is_from_source(error)):
                raise
    raise SourceError(
        f"cannot {action}: this database is a source, and a job's state is in the store, "
        f"which this connection cannot read or change; {fix}"
    )


def offset_grant_error(schema: str | None, dialect: Dialect) -> RuntimeError:
    return RuntimeError(
        "cannot enqueue with an idempotency key: this user may not read the source's offset; "
        f"run GRANT SELECT (id_offset) ON {_quoted_table(schema, 'outbox_reader', dialect)} TO your_user"
    )


def _quoted_table(schema: str | None, name: str, dialect: Dialect) -> str:
    return ".".join(quoted(part, dialect) for part in qualified(schema, name))


def _is_from_source(error: Exception) -> bool:
    return is_postgresql_error(error, _UNDEFINED_COLUMN) and _MISSING_STORE_COLUMN in str(error)
