"""Gives each job its own Django connections, and cleans them up afterwards, as Django does for a request.

It also keeps an enqueue from committing outside the transaction of another database.
Nothing here imports Django, or has an effect unless the application has configured it.
"""

import gc
import logging
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from typing import Any

log = logging.getLogger("outbox_client")

# libpq's PQTRANS_INTRANS and PQTRANS_INERROR.
_IN_TRANSACTION, _IN_FAILED_TRANSACTION = 2, 3
# MySQL's ER_CANT_CHANGE_TX_CHARACTERISTICS.
_TRANSACTION_IN_PROGRESS = 1568

# The Django app adds its own, because only it knows which databases are read.
enqueue_checks: set[Callable[[Any, str | None], None]] = set()


def check_enqueue(conn: Any, schema: str | None) -> None:
    """Refuses an event or job that could outlive its transaction, or that nothing would read."""
    require_no_other_atomic(conn)
    for check in enqueue_checks:
        check(conn, schema)


def require_no_other_atomic(conn: Any) -> None:
    """Refuses an enqueue that would commit by itself while another database of the thread is in `atomic`."""
    if _is_in_atomic(conn) or not (conn.in_atomic_block or conn.get_autocommit()):
        return
    for other in _connections():
        if other.alias != conn.alias and _is_in_atomic(other):
            raise ValueError(
                f"conn: the database {conn.alias!r} is in autocommit mode while {other.alias!r} is inside "
                f"atomic(), so the event or job would survive a rollback; pass connections[{other.alias!r}] "
                "(for a task, use a backend with that DATABASE), "
                f"or enqueue in transaction.on_commit(..., using={other.alias!r})"
            )


def require_no_transaction() -> None:
    """Fails a handler that has returned without committing, because its writes will be rolled back."""
    for connection in _connections():
        if connection.in_atomic_block or _has_uncommitted_writes(connection):
            fix = "leave atomic()" if connection.in_atomic_block else "commit or roll back"
            raise RuntimeError(
                f"the handler returned with an open transaction on the database {connection.alias!r}, "
                f"so its writes were rolled back; {fix} before returning"
            )


def before_job() -> None:
    _clean_up(keeps=lambda _: True)


def after_job() -> None:
    """Any thread can get any tenant's job, so keeping all connections would take threads times tenants."""
    _clean_up(keeps=lambda connection: connection.alias == "default" or _was_used(connection))


def _clean_up(keeps: Callable[[Any], bool]) -> None:
    """Closes the thread's connections that are not kept, or are broken, expired or left in a transaction."""
    try:
        if any(connection.in_atomic_block for connection in _connections()):
            # An unfinished generator would otherwise leave its atomic block in the middle of another job.
            gc.collect()
        for connection in _connections():
            if connection.in_atomic_block:
                log.warning("discarding a connection with an open transaction: database=%r", connection.alias)
                del sys.modules["django.db"].connections[connection.alias]
            if not keeps(connection) or connection.in_atomic_block or _has_transaction(connection):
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
            await asgiref.sync_to_async(_clean_up)(keeps=lambda _: False)


def _is_in_atomic(connection: Any) -> bool:
    """Ignores the blocks of a `TestCase`, so that a test behaves like production."""
    return any(not block._from_testcase for block in connection.atomic_blocks)


def _was_used(connection: Any) -> bool:
    """`_clean_up` requests a health check, which Django performs at the connection's next use."""
    return bool(connection.health_check_done)


def _has_transaction(connection: Any) -> bool:
    """Only the driver knows about a transaction that `atomic` has not begun."""
    if (driver := connection.connection) is None:
        return False
    if connection.vendor == "postgresql":
        return driver.info.transaction_status in (_IN_TRANSACTION, _IN_FAILED_TRANSACTION)
    if connection.vendor == "mysql":
        return _was_used(connection) and _has_mysql_transaction(connection)
    return connection.vendor == "sqlite" and bool(driver.in_transaction)


def _has_mysql_transaction(connection: Any) -> bool:
    """mysqlclient does not report the state, but the server rejects SET TRANSACTION inside a transaction."""
    try:
        with closing(connection.connection.cursor()) as cursor:
            cursor.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
            # Otherwise the next transaction would have that level instead of the session's.
            cursor.execute("ROLLBACK AND NO CHAIN NO RELEASE")
    except connection.Database.Error as error:
        # The server may have closed an idle connection during a long job. With autocommit, nothing is lost.
        return error.args[:1] == (_TRANSACTION_IN_PROGRESS,) or not connection.autocommit
    return False


def _has_uncommitted_writes(connection: Any) -> bool:
    if not _has_transaction(connection):
        return False
    if (
        connection.vendor != "postgresql"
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
    return list(sys.modules["django.db"].connections.all(initialized_only=True))
