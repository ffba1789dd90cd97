"""Gives each job its own Django connections, and cleans them up afterwards, as Django does for a request.

Nothing here imports Django, or has an effect unless the application has configured it.
"""

import gc
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from ._claimed import log

# libpq's PQTRANS_INTRANS and PQTRANS_INERROR.
_IN_TRANSACTION, _IN_FAILED_TRANSACTION = 2, 3


def require_no_transaction() -> None:
    """Fails a handler that has returned without committing, because its writes will be rolled back."""
    for connection in _connections():
        if connection.in_atomic_block or _has_uncommitted_writes(connection):
            fix = "leave atomic()" if connection.in_atomic_block else "commit or roll back"
            raise RuntimeError(
                f"the handler returned with an open transaction on the database {connection.alias!r}, "
                f"so its writes were rolled back; {fix} before returning"
            )


def clean_up(*, closes_all: bool = False) -> None:
    """Closes the current thread's connections that are broken, expired or left in a transaction."""
    try:
        if any(connection.in_atomic_block for connection in _connections()):
            # An unfinished generator would otherwise leave its atomic block in the middle of another job.
            gc.collect()
        for connection in _connections():
            if connection.in_atomic_block:
                log.warning("discarding a connection with an open transaction: database=%r", connection.alias)
                del sys.modules["django.db"].connections[connection.alias]
            if closes_all or connection.in_atomic_block or _has_transaction(connection):
                connection.close()
            else:
                connection.queries_log.clear()
                # Django then tests the connection before its next use, so that a dead one costs no attempt.
                connection.health_check_enabled = True
                connection.close_if_unusable_or_obsolete()
    except Exception as error:
        log.warning("cannot close Django's old database connections: cause=%r", str(error))


@asynccontextmanager
async def own_thread() -> AsyncIterator[None]:
    """Runs an async handler's ORM calls on a thread that no other job uses."""
    if not _is_configured():
        yield
        return
    asgiref = sys.modules["asgiref.sync"]
    async with asgiref.ThreadSensitiveContext():
        try:
            yield
            await asgiref.sync_to_async(require_no_transaction)()
        finally:
            await asgiref.sync_to_async(clean_up)(closes_all=True)


def _has_transaction(connection: Any) -> bool:
    """Only the driver knows about a transaction that `atomic` has not begun."""
    if (driver := connection.connection) is None:
        return False
    if connection.vendor == "postgresql":
        return driver.info.transaction_status in (_IN_TRANSACTION, _IN_FAILED_TRANSACTION)
    return connection.vendor == "sqlite" and bool(driver.in_transaction)


def _has_uncommitted_writes(connection: Any) -> bool:
    if not _has_transaction(connection):
        return False
    if (
        connection.vendor == "sqlite"
        or connection.connection.info.transaction_status == _IN_FAILED_TRANSACTION
    ):
        return True
    # Without autocommit, a read also begins a transaction on PostgreSQL.
    with connection.cursor() as cursor:
        cursor.execute("SELECT txid_current_if_assigned()")
        return cursor.fetchone()[0] is not None


def _is_configured() -> bool:
    has_orm = hasattr(sys.modules.get("django.db"), "connections")
    return has_orm and sys.modules["django.conf"].settings.configured


def _connections() -> list[Any]:
    if not _is_configured():
        return []
    options = {"initialized_only": True} if sys.modules["django"].VERSION >= (4, 1) else {}
    return list(sys.modules["django.db"].connections.all(**options))
