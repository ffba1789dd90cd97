"""Lets one coroutine function serve both a blocking function and its async form."""

from collections.abc import Coroutine
from typing import Any

from . import _drivers as drivers
from ._driver_adapters import Result, Row
from ._statement import Dialect, Statement


class BlockingSession:
    """Its methods block instead of suspending, so `run_blocking` can run a coroutine that awaits them."""

    def __init__(self, conn: object) -> None:
        self.conn = conn

    async def dialect(self) -> Dialect:
        return drivers.dialect(self.conn)

    async def execute(self, statement: Statement) -> int:
        return drivers.fetch(self.conn, statement).changed

    async def fetch(self, statement: Statement) -> Result:
        return drivers.fetch(self.conn, statement)

    async def has_transaction(self) -> bool:
        return drivers.has_transaction(self.conn)

    async def query(self, statement: Statement) -> list[Row]:
        return drivers.query(self.conn, statement)

    async def execute_script(self, script: str) -> None:
        drivers.execute_script(self.conn, script)


class AsyncSession:
    def __init__(self, conn: object) -> None:
        self.conn = conn

    async def dialect(self) -> Dialect:
        return await drivers.dialect_async(self.conn)

    async def execute(self, statement: Statement) -> int:
        return await drivers.execute_async(self.conn, statement)

    async def fetch(self, statement: Statement) -> Result:
        return await drivers.fetch_async(self.conn, statement)

    async def has_transaction(self) -> bool:
        return await drivers.has_transaction_async(self.conn)

    async def query(self, statement: Statement) -> list[Row]:
        return (await self.fetch(statement)).rows

    async def execute_script(self, script: str) -> None:
        await drivers.execute_script_async(self.conn, script)


type Session = BlockingSession | AsyncSession


def run_blocking[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends. Django rejects queries on a thread that has an event loop."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise AssertionError("a blocking coroutine was suspended")
