"""Runs a statement on the caller's connection, and returns the number of rows that it changed."""

import inspect
import sys
from typing import Any

from ._statement import Statement


def execute(conn: Any, statement: Statement) -> int:
    if _is(conn, "sqlite3", "Cursor") or _is(conn, "psycopg", "Cursor"):
        conn = conn.connection
    if _is(conn, "sqlite3", "Connection"):
        _check_transaction(statement, _sqlite_has_transaction(conn))
        return int(conn.execute(*statement.render("sqlite", "?")).rowcount)
    if _is(conn, "psycopg", "Connection"):
        _check_psycopg(conn, statement)
        with conn.cursor() as cursor:
            return int(cursor.execute(*statement.render("postgresql", "%s")).rowcount)
    if _is(conn, "sqlalchemy.orm", "scoped_session"):
        conn = conn()
    if _is(conn, "sqlalchemy.orm", "Session"):
        # Pending changes take their row locks first, which keeps the events of an ordering key in order.
        if conn.autoflush:
            conn.flush()
        conn = conn.connection()
    if _is(conn, "sqlalchemy.engine", "Connection"):
        return _execute_sqlalchemy(conn, statement)
    if _is(conn, "django.utils.connection", "ConnectionProxy") or _is(
        conn, "django.db.backends.base.base", "BaseDatabaseWrapper"
    ):
        _check_transaction(statement, not conn.get_autocommit())
        with conn.cursor() as cursor:
            cursor.execute(*statement.render(conn.vendor, "%s"))
            return int(cursor.rowcount)
    raise _unsupported(
        conn,
        "pass a sqlite3, psycopg 3, SQLAlchemy or Django connection, or a SQLAlchemy session. "
        "With an async connection, await the function whose name ends in _async",
    )


async def execute_async(conn: Any, statement: Statement) -> int:
    if _is(conn, "psycopg", "AsyncCursor"):
        conn = conn.connection
    if _is(conn, "psycopg", "AsyncConnection"):
        _check_psycopg(conn, statement)
        async with conn.cursor() as cursor:
            await cursor.execute(*statement.render("postgresql", "%s"))
            return int(cursor.rowcount)
    if _is(conn, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        conn = conn()
    if _is(conn, "sqlalchemy.ext.asyncio", "AsyncConnection", "AsyncSession"):
        return int(await conn.run_sync(execute, statement))
    raise _unsupported(
        conn,
        "pass a psycopg 3 AsyncConnection, or a SQLAlchemy AsyncConnection or AsyncSession. "
        "With a synchronous connection, call the function without _async",
    )


def _is(conn: object, module: str, *classes: str) -> bool:
    """Tests the type without importing the driver. If the caller uses it, it is already imported."""
    loaded = sys.modules.get(module)
    return any(isinstance(conn, getattr(loaded, name, ())) for name in classes)


def _execute_sqlalchemy(conn: Any, statement: Statement) -> int:
    sql, parameters = statement.render(conn.dialect.name, ":name")
    # `execute` would do this too, but the application's "begin" listener must run before the check.
    if not conn.in_transaction():
        conn.begin()
    # Only the driver knows whether there is a real transaction: SQLAlchemy also reports one for AUTOCOMMIT.
    if conn.dialect.name == "sqlite":
        _check_transaction(statement, _sqlite_has_transaction(conn.connection.driver_connection))
    else:
        _check_transaction(statement, not conn.connection.dbapi_connection.autocommit)
    named = {f"p{number}": value for number, value in enumerate(parameters)}
    result = conn.execute(sys.modules["sqlalchemy"].text(sql), named)
    rows = int(result.rowcount)
    result.close()
    return rows


def _sqlite_has_transaction(conn: Any) -> bool:
    """Also returns true if the sqlite3 module will begin a transaction before an INSERT."""
    uses_isolation_level = not isinstance(getattr(conn, "autocommit", None), bool)
    return bool(conn.in_transaction or (uses_isolation_level and conn.isolation_level is not None))


def _check_psycopg(conn: Any, statement: Statement) -> None:
    if conn.info.pipeline_status:
        raise ValueError("conn: pipeline mode delays results; make this call outside the pipeline block")
    _check_transaction(statement, not conn.autocommit or conn.info.transaction_status.name != "IDLE")


def _check_transaction(statement: Statement, has_transaction: bool) -> None:
    if statement.autocommit_error and not has_transaction:
        raise ValueError(f"conn: is in autocommit mode, {statement.autocommit_error}")


def _unsupported(conn: object, fix: str) -> TypeError:
    kind = type(conn)
    if kind.__name__.endswith(("Pool", "Engine", "sessionmaker")):
        fix = "it would not use your transaction; pass the connection or session that has the transaction"
    elif inspect.iscoroutine(conn) or "ContextManager" in kind.__name__:
        fix = "it is not a connection yet; await it or enter it with a `with` statement, and pass the result"
    return TypeError(f"conn: cannot use {kind.__module__}.{kind.__name__}: {fix}")
