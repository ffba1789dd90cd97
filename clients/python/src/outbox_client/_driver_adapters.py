"""One adapter for each database driver."""

import sys
from abc import ABC, abstractmethod
from contextlib import closing
from typing import Any, NamedTuple

from ._statement import Dialect, Parameters, Style, supported_dialect

type Row = tuple[Any, ...]

# MySQL's ER_SP_DOES_NOT_EXIST.
_MISSING_SAVEPOINT = 1305


class Result(NamedTuple):
    changed: int
    rows: list[Row]


class _Adapter(ABC):  # noqa: B024
    dialect: Dialect = "postgresql"
    style: Style = "%s"

    def __init__(self, conn: Any) -> None:
        self.conn = conn


class Driver(_Adapter):
    @abstractmethod
    def has_transaction(self) -> bool:
        """Whether a write would become part of a transaction, instead of committing on its own."""

    @abstractmethod
    def run(self, sql: str, parameters: Parameters | None) -> Result:
        """If `parameters` is None, the driver does not look for placeholders."""


class AsyncDriver(_Adapter):
    @abstractmethod
    async def has_transaction(self) -> bool: ...

    @abstractmethod
    async def run(self, sql: str, parameters: Parameters | None) -> Result: ...

    async def query(self, sql: str, parameters: Parameters) -> Result:
        """Like `run`, which need not return the rows."""
        return await self.run(sql, parameters)


class Sqlite(Driver):
    dialect = "sqlite"
    style = "?"

    def has_transaction(self) -> bool:
        # With an isolation level, the sqlite3 module begins a transaction before an INSERT.
        uses_isolation_level = not isinstance(getattr(self.conn, "autocommit", None), bool)
        return bool(
            self.conn.in_transaction or (uses_isolation_level and self.conn.isolation_level is not None)
        )

    def run(self, sql: str, parameters: Parameters | None) -> Result:
        with closing(self.conn.cursor()) as cursor:
            cursor.row_factory = None
            return _run_on_cursor(cursor, sql, parameters or [])


class _PsycopgAdapter(_Adapter):
    def __init__(self, conn: Any) -> None:
        super().__init__(conn)
        # psycopg has these classes since 3.2.
        raw = tuple(getattr(sys.modules["psycopg"], name, ()) for name in ("RawCursor", "AsyncRawCursor"))
        if isinstance(factory := getattr(conn, "cursor_factory", None), type) and issubclass(factory, raw):
            self.style = "$1"


class Psycopg(_PsycopgAdapter, Driver):
    def has_transaction(self) -> bool:
        return _psycopg_has_transaction(self.conn)

    def run(self, sql: str, parameters: Parameters | None) -> Result:
        with _psycopg_cursor(self.conn) as cursor:
            return _run_on_cursor(cursor, sql, parameters)


class AsyncPsycopg(_PsycopgAdapter, AsyncDriver):
    async def has_transaction(self) -> bool:
        return _psycopg_has_transaction(self.conn)

    async def run(self, sql: str, parameters: Parameters | None) -> Result:
        async with _psycopg_cursor(self.conn) as cursor:
            await cursor.execute(sql, parameters)
            return Result(cursor.rowcount, await cursor.fetchall() if cursor.description else [])


class Psycopg2(Driver):
    def has_transaction(self) -> bool:
        if not self.conn.autocommit:
            return True
        # In autocommit mode, `with conn:` begins its transaction only with the first statement.
        self.run("SELECT 1", None)
        return bool(self.conn.get_transaction_status())

    def run(self, sql: str, parameters: Parameters | None) -> Result:
        if self.conn.async_:
            raise TypeError("conn: psycopg2's asynchronous mode is not supported; use psycopg 3 or asyncpg")
        with self.conn.cursor(cursor_factory=sys.modules["psycopg2.extensions"].cursor) as cursor:
            return _run_on_cursor(cursor, sql, parameters)


class Asyncpg(AsyncDriver):
    style = "$1"

    async def has_transaction(self) -> bool:
        return bool(self.conn.is_in_transaction())

    async def run(self, sql: str, parameters: Parameters | None) -> Result:
        # asyncpg returns either the rows or a command tag, such as "INSERT 0 1".
        count = (await self.conn.execute(sql, *parameters or [])).rpartition(" ")[2]
        return Result(int(count) if count.isdigit() else 0, [])

    async def query(self, sql: str, parameters: Parameters) -> Result:
        rows = [tuple(record.values()) for record in await self.conn.fetch(sql, *parameters)]
        return Result(len(rows), rows)


class MySql(Driver):
    """PyMySQL or mysqlclient. `cursor_class` is the driver's plain one, which returns tuples."""

    dialect = "mysql"

    def __init__(self, conn: Any, cursor_class: type) -> None:
        super().__init__(conn)
        self._cursor_class = cursor_class

    def has_transaction(self) -> bool:
        return _mysql_has_transaction(self)

    def run(self, sql: str, parameters: Parameters | None) -> Result:
        with closing(self.conn.cursor(self._cursor_class)) as cursor:
            return _run_on_cursor(cursor, sql, parameters)


class SqlAlchemy(Driver):
    style = ":name"

    def __init__(self, conn: Any) -> None:
        super().__init__(conn)
        self.dialect = supported_dialect(conn.dialect.name)

    def has_transaction(self) -> bool:
        # `execute` would do this too, but the application's "begin" listener must run before the check.
        if not self.conn.in_transaction():
            self.conn.begin()
        # Only the driver knows whether there is a real transaction. SQLAlchemy reports one for AUTOCOMMIT.
        if self.dialect == "sqlite":
            return Sqlite(self.conn.connection.driver_connection).has_transaction()
        if self.dialect == "mysql":
            return _mysql_has_transaction(self)
        return not self.conn.connection.dbapi_connection.autocommit

    def run(self, sql: str, parameters: Parameters | None) -> Result:
        if parameters is None:
            result = self.conn.exec_driver_sql(sql, execution_options={"no_parameters": True})
        else:
            named = {f"p{number}": value for number, value in enumerate(parameters)}
            result = self.conn.execute(sys.modules["sqlalchemy"].text(sql), named)
        with closing(result):
            return Result(result.rowcount, [tuple(row) for row in result] if result.returns_rows else [])


class AsyncSqlAlchemy(AsyncDriver):
    style = SqlAlchemy.style

    def __init__(self, conn: Any, driver: Driver) -> None:
        super().__init__(conn)
        self.dialect, self._driver = driver.dialect, driver

    async def has_transaction(self) -> bool:
        return bool(await self.conn.run_sync(lambda _: self._driver.has_transaction()))

    async def run(self, sql: str, parameters: Parameters | None) -> Result:
        result: Result = await self.conn.run_sync(lambda _: self._driver.run(sql, parameters))
        return result


class Django(Driver):
    def __init__(self, conn: Any) -> None:
        super().__init__(conn)
        self.dialect = supported_dialect(conn.vendor)

    def has_transaction(self) -> bool:
        return _mysql_has_transaction(self) if self.dialect == "mysql" else not self.conn.get_autocommit()

    def run(self, sql: str, parameters: Parameters | None) -> Result:
        with self.conn.cursor() as cursor:
            return _run_on_cursor(cursor, sql, parameters)


def is_mysql_error(error: Exception, *numbers: int) -> bool:
    """SQLAlchemy wraps the driver's error, and Django copies its arguments."""
    return any(getattr(error, "orig", error).args[:1] == (number,) for number in numbers)


def is_postgresql_error(error: Exception, *sqlstates: str) -> bool:
    """SQLAlchemy and Django wrap the driver's error."""
    errors = (error, error.__cause__)
    return any(getattr(each, name, None) in sqlstates for each in errors for name in ("sqlstate", "pgcode"))


def _run_on_cursor(cursor: Any, sql: str, parameters: Parameters | None) -> Result:
    cursor.execute(sql, parameters)
    return Result(cursor.rowcount, list(cursor.fetchall()) if cursor.description else [])


def _mysql_has_transaction(driver: Driver) -> bool:
    """Only the server knows that a deadlock has ended the transaction. Without one, a savepoint vanishes."""
    driver.run("SAVEPOINT outbox_check", None)
    try:
        driver.run("RELEASE SAVEPOINT outbox_check", None)
    except Exception as error:
        if is_mysql_error(error, _MISSING_SAVEPOINT):
            return False
        raise
    return True


def _psycopg_has_transaction(conn: Any) -> bool:
    return not conn.autocommit or conn.info.transaction_status.name != "IDLE"


def _psycopg_cursor(conn: Any) -> Any:
    if conn.info.pipeline_status:
        raise ValueError("conn: pipeline mode delays results; make this call outside the pipeline block")
    return conn.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row)
