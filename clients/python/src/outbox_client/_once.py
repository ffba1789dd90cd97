"""Deduplicates events with the table of the processed-events crate."""

from uuid import UUID

from . import _validate as validate
from ._drivers import execute, execute_async
from ._statement import SQLITE_NOW, Parameters, Statement, qualified

_INSERT = "INSERT INTO {target} (event_id, processed_at) VALUES (?, %s) ON CONFLICT (event_id) DO NOTHING"


def once(
    conn: object,
    event_id: str | UUID,
    *,
    store: str | None = None,
    table: str = "processed_events",
    schema: str | None = None,
) -> bool:
    """Records the event's id in the transaction of `conn`, without committing.

    Returns `True` if the event is new. Apply it in the same transaction.
    `store` is the message's `outbox-store` header, if it has one.
    """
    return execute(conn, _insert_id(event_id, store, table, schema)) == 1


async def once_async(
    conn: object,
    event_id: str | UUID,
    *,
    store: str | None = None,
    table: str = "processed_events",
    schema: str | None = None,
) -> bool:
    """Like `once`, for an async connection or session."""
    return await execute_async(conn, _insert_id(event_id, store, table, schema)) == 1


def _insert_id(event_id: str | UUID, store: str | None, table: str, schema: str | None) -> Statement:
    text = str(event_id) if isinstance(event_id, UUID) else event_id
    text = validate.text("event_id", text, 1024, lines=True)
    parameters: Parameters = [text if store is None else f"{validate.text('store', store, 63)}:{text}"]
    return Statement(
        qualified(schema, validate.text("table", table, 50)),
        (_INSERT % "now()", parameters),
        (_INSERT % SQLITE_NOW, parameters),
        autocommit_error="so the event would count as processed even if applying it failed; "
        "begin a transaction first",
    )
