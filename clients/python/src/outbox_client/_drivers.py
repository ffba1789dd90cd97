"""Runs SQL on the caller's connection, whichever driver it belongs to. Nothing here commits."""

import inspect
import sys
from collections.abc import Iterator
from typing import Any

from ._django_connections import require_no_other_atomic
from ._driver_adapters import (
    AsyncDriver,
    Asyncpg,
    AsyncPsycopg,
    AsyncSqlAlchemy,
    Django,
    Driver,
    Psycopg,
    Psycopg2,
    Result,
    Row,
    SqlAlchemy,
    Sqlite,
)
from ._statement import Dialect, Parameters, Statement, supported_dialect


def execute(conn: object, statement: Statement, *, may_commit_alone: bool = False) -> int:
    """Returns the number of rows that the statement changed.

    Set `may_commit_alone` for a statement that is unrelated to the application's own writes.
    """
    return (_run if may_commit_alone else write)(conn, statement).changed


def write(conn: object, statement: Statement) -> Result:
    """Runs a statement that belongs to the application's own writes."""
    if not statement.autocommit_error and is_django(conn):
        require_no_other_atomic(conn)
    return _run(conn, statement)


async def execute_async(conn: object, statement: Statement) -> int:
    driver, rendered = await _prepare_async(conn, statement)
    return (await driver.run(*rendered)).changed


async def fetch_async(conn: object, statement: Statement) -> Result:
    """Like `execute_async`, and also returns the rows."""
    driver, rendered = await _prepare_async(conn, statement)
    return await driver.query(*rendered)


def query(conn: object, statement: Statement) -> list[Row]:
    """Returns tuples, whatever the connection's row factory is."""
    return _run(conn, statement).rows


async def query_async(conn: object, statement: Statement) -> list[Row]:
    return (await fetch_async(conn, statement)).rows


def dialect(conn: object) -> Dialect:
    return supported_dialect(_driver(conn).dialect)


async def dialect_async(conn: object) -> Dialect:
    return supported_dialect((await _async_driver(conn)).dialect)


def execute_script(conn: object, script: str) -> None:
    """Runs SQL that has no parameters. SQLAlchemy with asyncpg accepts only a single statement."""
    driver = _driver(conn)
    for sql in _split(driver.dialect, script):
        driver.run(sql, None)


async def execute_script_async(conn: object, script: str) -> None:
    driver = await _async_driver(conn)
    for sql in _split(driver.dialect, script):
        await driver.run(sql, None)


def is_django(conn: object) -> bool:
    return _is(conn, "django.utils.connection", "ConnectionProxy") or _is(
        conn, "django.db.backends.base.base", "BaseDatabaseWrapper"
    )


def _run(conn: object, statement: Statement) -> Result:
    driver = _driver(conn)
    rendered = statement.render(driver.dialect, driver.style)
    if statement.autocommit_error and not driver.has_transaction():
        raise _autocommit_error(statement)
    return driver.run(*rendered)


async def _prepare_async(conn: object, statement: Statement) -> tuple[AsyncDriver, tuple[str, Parameters]]:
    driver = await _async_driver(conn)
    rendered = statement.render(driver.dialect, driver.style)
    if statement.autocommit_error and not await driver.has_transaction():
        raise _autocommit_error(statement)
    return driver, rendered


def _driver(conn: Any) -> Driver:
    if (
        _is(conn, "sqlite3", "Cursor")
        or _is(conn, "psycopg", "Cursor")
        or _is(conn, "psycopg2.extensions", "cursor")
    ):
        conn = conn.connection
    if _is(conn, "sqlite3", "Connection"):
        return Sqlite(conn)
    if _is(conn, "psycopg", "Connection"):
        return Psycopg(conn)
    if _is(conn, "psycopg2.extensions", "connection"):
        return Psycopg2(conn)
    if _is(conn, "sqlalchemy.orm", "scoped_session"):
        conn = conn()
    if _is(conn, "sqlalchemy.orm", "Session"):
        # The session's own queries flush its pending changes too.
        if conn.autoflush:
            conn.flush()
        conn = conn.connection()
    if _is(conn, "sqlalchemy.engine", "Connection"):
        return SqlAlchemy(conn)
    if is_django(conn):
        return Django(conn)
    raise _unsupported(
        conn,
        "pass a sqlite3, psycopg, psycopg2, SQLAlchemy or Django connection, or a SQLAlchemy session. "
        "With an async connection, await the function whose name ends in _async",
    )


async def _async_driver(conn: Any) -> AsyncDriver:
    if _is(conn, "psycopg", "AsyncCursor"):
        conn = conn.connection
    if _is(conn, "psycopg", "AsyncConnection"):
        return AsyncPsycopg(conn)
    # This includes a connection that was acquired from a pool.
    if _is(conn, "asyncpg", "Connection"):
        return Asyncpg(conn)
    if _is(conn, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        conn = conn()
    if _is(conn, "sqlalchemy.ext.asyncio", "AsyncConnection", "AsyncSession"):
        return AsyncSqlAlchemy(conn, await conn.run_sync(_driver))
    raise _unsupported(
        conn,
        "pass an asyncpg connection, a psycopg AsyncConnection, or a SQLAlchemy AsyncConnection or "
        "AsyncSession. With a synchronous connection, call the function without _async",
    )


def _is(conn: object, module: str, *classes: str) -> bool:
    """Tests the type without importing the driver. If the caller uses it, it is already imported."""
    loaded = sys.modules.get(module)
    return any(isinstance(conn, getattr(loaded, name, ())) for name in classes)


def _split(dialect: str, script: str) -> Iterator[str]:
    """Splits a script for SQLite, because `executescript` would commit the caller's transaction."""
    start = 0
    if supported_dialect(dialect) == "sqlite":
        from sqlite3 import complete_statement  # Python can be built without this module.

        end = 0
        while end := script.find(";", end) + 1:
            if complete_statement(script[start:end]):
                yield script[start:end]
                start = end
    if script[start:].strip():
        yield script[start:]


def _autocommit_error(statement: Statement) -> ValueError:
    return ValueError(f"conn: is in autocommit mode, {statement.autocommit_error}")


def _unsupported(conn: object, fix: str) -> TypeError:
    kind = type(conn)
    if kind.__name__.endswith(("Pool", "Engine", "sessionmaker")):
        fix = "it would not use your transaction; pass the connection or session that has the transaction"
    elif inspect.iscoroutine(conn) or "Context" in kind.__name__:
        fix = "it is not a connection yet; await it or enter it with a `with` statement, and pass the result"
    return TypeError(f"conn: cannot use {kind.__module__}.{kind.__name__}: {fix}")
