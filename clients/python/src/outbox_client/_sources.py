"""Recognizes a source, and refuses the calls that need a store."""

from collections.abc import Awaitable, Callable

from ._session import Session
from ._statement import Statement


class SourceError(RuntimeError):
    """The call needs a store, but the connection belongs to a source. The call has written nothing."""


async def is_source(db: Session, schema: str | None = None) -> bool:
    dialect = await db.dialect()
    return dialect == "mysql" or (dialect == "sqlite" and await has_sqlite_table(db, "outbox_reader", schema))


async def has_sqlite_table(db: Session, name: str, schema: str | None = None) -> bool:
    sql = "SELECT 1 FROM {database}sqlite_master WHERE type = 'table' AND name = ?"
    return bool(await db.query(Statement((), sqlite=(sql, [name]), schema=schema)))


async def run_on_store[T](
    db: Session, run: Callable[[Statement], Awaitable[T]], statement: Statement, action: str, fix: str
) -> T:
    """Runs a statement that uses a table or column which only a store has. `run` is a method of `db`."""
    if await db.dialect() != "mysql":
        try:
            return await run(statement)
        except Exception:
            # A read before the transaction's first write could make that write fail with SQLITE_BUSY.
            if not await is_source(db, *statement.target[:-1]):
                raise
    raise SourceError(
        f"cannot {action}: this database is a source, and a job's state is in the store, "
        f"which this connection cannot read or change; {fix}"
    )
