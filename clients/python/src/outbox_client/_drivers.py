"""Runs SQL on the caller's connection, whichever driver it belongs to. Nothing here commits."""

import importlib
import inspect
import sys
from collections.abc import Iterator
from typing import Any

from ._driver_adapters import (
    AsyncDriver,
    Asyncpg,
    AsyncPsycopg,
    AsyncSqlAlchemy,
    Django,
    Driver,
    MySql,
    Psycopg,
    Psycopg2,
    Result,
    Row,
    SqlAlchemy,
    Sqlite,
)
from ._statement import Dialect, Parameters, Statement

# The packages of PyMySQL and mysqlclient.
_MYSQL_PACKAGES = ("pymysql", "MySQLdb")


def fetch(conn: object, statement: Statement) -> Result:
    """Returns the number of changed rows, and the rows as tuples, whatever the row factory of `conn` is."""
    driver = _driver(conn)
    rendered = statement.render(driver.dialect, driver.style)
    if statement.autocommit_error and not driver.has_transaction():
        raise _autocommit_error(statement, driver.dialect)
    return driver.run(*rendered)


async def fetch_async(conn: object, statement: Statement) -> Result:
    driver, rendered = await _prepare_async(conn, statement)
    return await driver.query(*rendered)


async def execute_async(conn: object, statement: Statement) -> int:
    """Returns the number of rows that the statement changed."""
    driver, rendered = await _prepare_async(conn, statement)
    return (await driver.run(*rendered)).changed


def query(conn: object, statement: Statement) -> list[Row]:
    return fetch(conn, statement).rows


def dialect(conn: object) -> Dialect:
    return _driver(conn).dialect


async def dialect_async(conn: object) -> Dialect:
    return (await _async_driver(conn)).dialect


def has_transaction(conn: object) -> bool:
    return _driver(conn).has_transaction()


async def has_transaction_async(conn: object) -> bool:
    return await (await _async_driver(conn)).has_transaction()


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


async def _prepare_async(conn: object, statement: Statement) -> tuple[AsyncDriver, tuple[str, Parameters]]:
    driver = await _async_driver(conn)
    rendered = statement.render(driver.dialect, driver.style)
    if statement.autocommit_error and not await driver.has_transaction():
        raise _autocommit_error(statement, driver.dialect)
    return driver, rendered


def _driver(conn: Any) -> Driver:
    if (
        _is(conn, "sqlite3", "Cursor")
        or _is(conn, "psycopg", "Cursor")
        or _is(conn, "psycopg2.extensions", "cursor")
        or _is(conn, "pymysql.cursors", "Cursor")
        or _is(conn, "MySQLdb.cursors", "BaseCursor")
    ):
        conn = conn.connection
    if _is(conn, "sqlite3", "Connection"):
        return Sqlite(conn)
    if _is(conn, "psycopg", "Connection"):
        return Psycopg(conn)
    if _is(conn, "psycopg2.extensions", "connection"):
        return Psycopg2(conn)
    for package in _MYSQL_PACKAGES:
        if _is(conn, f"{package}.connections", "Connection"):
            return MySql(conn, importlib.import_module(f"{package}.cursors").Cursor)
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
        "pass a sqlite3, psycopg, psycopg2, PyMySQL, mysqlclient, SQLAlchemy or Django connection, or a "
        "SQLAlchemy session. With an async connection, await the function whose name ends in _async",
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


def _split(dialect: Dialect, script: str) -> Iterator[str]:
    """SQLite's `executescript` would commit the transaction, and MySQL may reject several statements."""
    if dialect == "mysql":
        yield from filter(str.strip, script.split(";\n"))
        return
    start = 0
    if dialect == "sqlite":
        from sqlite3 import complete_statement  # Python can be built without this module.

        end = 0
        while end := script.find(";", end) + 1:
            if complete_statement(script[start:end]):
                yield script[start:end]
                start = end
    if script[start:].strip():
        yield script[start:]


def _autocommit_error(statement: Statement, dialect: Dialect) -> ValueError:
    ended = ", or the server has ended its transaction after an error such as a deadlock"
    return ValueError(
        f"conn: is in autocommit mode{ended if dialect == 'mysql' else ''}, {statement.autocommit_error}"
    )


def _unsupported(conn: object, fix: str) -> TypeError:
    kind = type(conn)
    if kind.__name__.endswith(("Pool", "Engine", "sessionmaker")):
        fix = "it would not use your transaction; pass the connection or session that has the transaction"
    elif inspect.iscoroutine(conn) or "Context" in kind.__name__:
        fix = "it is not a connection yet; await it or enter it with a `with` statement, and pass the result"
    return TypeError(f"conn: cannot use {kind.__module__}.{kind.__name__}: {fix}")
