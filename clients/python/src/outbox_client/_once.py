"""Deduplicates events with the table of the processed-events crate."""

import inspect
import re
from collections.abc import Callable
from functools import wraps
from typing import Any, cast
from uuid import UUID

from . import _validate as validate
from ._driver_adapters import is_mysql_error
from ._session import AsyncSession, BlockingSession, Session, run_blocking
from ._statement import SQLITE_NOW, Name, Parameters, Statement, qualified

_MAX_KEY_BYTES = 1024
_CONSUMER = re.compile(r"[A-Za-z0-9_.-]+")

# A key without a consumer's name counts for every consumer.
_INSERT = """INSERT INTO {target} (event_id, processed_at) SELECT ?, %s
    WHERE NOT EXISTS (SELECT 1 FROM {target} WHERE event_id = ?) ON CONFLICT (event_id) DO NOTHING"""

# This read takes no locks. As a part of the INSERT, it would lock the gap in which other consumers insert.
_MYSQL_FIND = "SELECT 1 FROM {target} WHERE event_id = ?"
# INSERT IGNORE would also hide other errors.
_MYSQL_INSERT = "INSERT INTO {target} (event_id, processed_at) VALUES (?, UTC_TIMESTAMP(6))"
_MYSQL_DUPLICATE_ENTRY = 1062

_AUTOCOMMIT_ERROR = (
    "so the event would count as processed even if applying it failed; begin a transaction first"
)


def _require_consumer[F: Callable[..., Any]](function: F) -> F:
    """For a call without the consumer's name, Python's own error would report `event_id` as missing."""

    @wraps(function)
    def call(*args: object, **options: object) -> Any:
        if len(args) + len(options.keys() & {"conn", "consumer", "event_id"}) < 3:
            raise TypeError(
                "consumer: pass the consumer's name before the event's id, "
                f'as in {function.__name__}(conn, "billing", event_id)'
            )
        return function(*args, **options)

    @wraps(function)
    async def call_async(*args: object, **options: object) -> Any:
        return await call(*args, **options)

    return cast(F, call_async if inspect.iscoroutinefunction(function) else call)


@_require_consumer
def once(
    conn: object,
    consumer: str,
    event_id: str | UUID,
    *,
    store: str | None = None,
    table: str = "processed_events",
    schema: str | None = None,
) -> bool:
    """Records the event's id for `consumer` in the transaction of `conn`, without committing.

    Returns `True` if the event is new to this consumer. Apply it in the same transaction.
    `consumer` is a name such as "billing". Never change it, because every event is new to another name.
    `store` is the message's `outbox-store` header, if it has one.
    """
    return run_blocking(_once(BlockingSession(conn), consumer, event_id, store, table, schema))


@_require_consumer
async def once_async(
    conn: object,
    consumer: str,
    event_id: str | UUID,
    *,
    store: str | None = None,
    table: str = "processed_events",
    schema: str | None = None,
) -> bool:
    """Like `once`, for an async connection or session."""
    return await _once(AsyncSession(conn), consumer, event_id, store, table, schema)


async def _once(
    db: Session, consumer: str, event_id: str | UUID, store: str | None, table: str, schema: str | None
) -> bool:
    name = validate.text("consumer", consumer, 63)
    if not _CONSUMER.fullmatch(name):
        raise ValueError('consumer: must consist of ASCII letters, digits and _.-, such as "billing"')
    text = str(event_id) if isinstance(event_id, UUID) else event_id
    text = validate.text("event_id", text, _MAX_KEY_BYTES, lines=True)
    unnamed_key = text if store is None else f"{validate.text('store', store, 63)}:{text}"
    key = f"{name}/{unnamed_key}"
    validate.limit("event_id", len(key.encode()), _MAX_KEY_BYTES, "bytes including the consumer and store")
    target = qualified(schema, validate.text("table", table, 50))
    if await db.dialect() == "mysql":
        return await _once_on_mysql(db, target, key, unnamed_key)
    parameters: Parameters = [key, unnamed_key]
    postgresql, sqlite = (_INSERT % "now()", parameters), (_INSERT % SQLITE_NOW, parameters)
    return await db.execute(Statement(target, postgresql, sqlite, autocommit_error=_AUTOCOMMIT_ERROR)) == 1


async def _once_on_mysql(db: Session, table: Name, key: str, unnamed_key: str) -> bool:
    find = Statement(table, mysql=(_MYSQL_FIND, [unnamed_key]), autocommit_error=_AUTOCOMMIT_ERROR)
    if await db.query(find):
        return False
    try:
        await db.execute(Statement(table, mysql=(_MYSQL_INSERT, [key])))
    except Exception as error:
        # A rejected duplicate does not abort the transaction.
        if is_mysql_error(error, _MYSQL_DUPLICATE_ENTRY):
            return False
        raise
    return True
