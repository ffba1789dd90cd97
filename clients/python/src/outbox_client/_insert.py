"""Inserts events on PostgreSQL and SQLite, and passes those for MySQL to `_mysql_insert`."""

import itertools
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from uuid import uuid7

from . import _mysql_insert as mysql
from ._django_connections import check_enqueue
from ._driver_adapters import is_postgresql_error
from ._drivers import is_django
from ._event import Event, Insert, key_hash
from ._session import Session
from ._sources import offset_grant_error
from ._statement import SQLITE_NOW, Dialect, Parameters, Statement, qualified

_INSERT = """INSERT INTO {target} (id, queue, aggregate_type, aggregate_id, event_type, content_type, headers,
    destination, max_retries, priority, available_at, payload"""

# The fields of an `Event`. The casts let every driver send them as text.
_POSTGRESQL_VALUES = """?, ?, ?, ?, ?, CAST(? AS text)::json, ?, CAST(? AS text)::int,
    CAST(? AS text)::smallint,
    coalesce(to_timestamp(CAST(? AS text)::bigint / 1000.0),
        clock_timestamp() + CAST(? AS text)::bigint * interval '1 millisecond'),
    CAST(? AS text)::json"""

_SQLITE_VALUES = f"""?, ?, ?, ?, ?, ?, ?, CAST(? AS INTEGER), CAST(? AS INTEGER),
    coalesce(CAST(? AS INTEGER), {SQLITE_NOW} + CAST(? AS INTEGER)), ?"""

_POSTGRESQL_ID = "CAST(? AS text)::uuid"
_POSTGRESQL_KEY_ID = "{schema}outbox_id_for_key(CAST(? AS text), CAST(? AS text))"
# Adds the database's offset to the last 48 bits of the key's hash.
_SQLITE_KEY_ID = """? || printf('%012x', (CAST(? AS INTEGER)
    + coalesce((SELECT seq FROM {database}sqlite_sequence WHERE name = 'outbox_identity'), 0))
    & 281474976710655)"""

_INSUFFICIENT_PRIVILEGE = "42501"


async def insert_one(db: Session, insert: Insert) -> str | None:
    """Returns the stored id, or `None` for a duplicate."""
    event, key, schema = insert
    if await _check_connection(db, schema) == "mysql":
        event_id = str(uuid7())
        if key is not None:
            event_id = mysql.id_for_key(event.queue, key, await mysql.read_offset(db, schema))
        await mysql.insert(db, {event_id: event}, schema)
        return event_id
    if key is not None:
        return await _insert_with_key(db, event, key, schema)
    event_id = str(uuid7())
    postgresql = _postgresql_insert(_POSTGRESQL_ID), [event_id, *_postgresql_values(event)]
    sqlite: tuple[str, Parameters] = _sqlite_insert("?"), [event_id, *event]
    is_new = await db.execute(Statement(qualified(schema, "outbox_tasks"), postgresql, sqlite))
    return event_id if is_new else None


async def insert_all(db: Session, events: list[Event], schema: str | None) -> list[str]:
    """Inserts all of the events or none, and returns their ids. The payloads must be JSON."""
    if not events:
        return []
    by_id = {str(uuid7()): event for event in events}
    if await _check_connection(db, schema) == "mysql":
        await mysql.insert(db, by_id, schema)
    else:
        await db.execute(_batch(by_id, schema))
    return list(by_id)


async def _check_connection(db: Session, schema: str | None) -> Dialect:
    dialect = await db.dialect()
    if is_django(db.conn):
        check_enqueue(db.conn, schema)
    return dialect


async def _insert_with_key(db: Session, event: Event, key: str, schema: str | None) -> str | None:
    # Returning the column `id` would need the SELECT privilege.
    returning = f"{_postgresql_insert(_POSTGRESQL_KEY_ID)} RETURNING {_POSTGRESQL_KEY_ID}::text"
    postgresql = returning, [event.queue, key, *_postgresql_values(event), event.queue, key]
    hash_parts: Parameters = [str(part) for part in key_hash(event.queue, key)]
    sqlite = _sqlite_insert(_SQLITE_KEY_ID), [*hash_parts, *event]
    with _explain_key_errors(schema):
        changed, rows = await db.fetch(
            Statement(qualified(schema, "outbox_tasks"), postgresql, sqlite, schema=schema)
        )
    if changed > 0 and not rows:
        # SQLite before 3.35 has no RETURNING.
        # A read before the transaction's first write could make that write fail with SQLITE_BUSY.
        rows = await db.query(Statement((), sqlite=(f"SELECT {_SQLITE_KEY_ID}", hash_parts), schema=schema))
    return str(rows[0][0]) if rows else None


def _batch(events: dict[str, Event], schema: str | None) -> Statement:
    """The rows are one parameter, so their number has no limit."""

    def from_row(values: str, item: str) -> str:
        indexes = itertools.count()
        return re.sub(r"\?", lambda _: item % next(indexes), values)

    postgresql = f"""{_INSERT}) SELECT {from_row(f"{_POSTGRESQL_ID}, {_POSTGRESQL_VALUES}", "value ->> %d")}
        FROM json_array_elements(CAST(? AS text)::json) WITH ORDINALITY ORDER BY ordinality"""
    sqlite = f"""{_INSERT}) SELECT {from_row(f"?, {_SQLITE_VALUES}", "json_extract(value, '$[%d]')")}
        FROM json_each(?) ORDER BY key"""
    rows = [[event_id, *event] for event_id, event in events.items()]
    parameters: Parameters = [json.dumps(rows, ensure_ascii=False)]
    return Statement(qualified(schema, "outbox_tasks"), (postgresql, parameters), (sqlite, parameters))


def _postgresql_values(event: Event) -> Parameters:
    *values, payload = event
    return [*values, None, payload] if isinstance(payload, bytes) else [*values, payload, None]


def _postgresql_insert(id_sql: str) -> str:
    # A conflict target would need the SELECT privilege.
    return f"{_INSERT}, payload_bytes) VALUES ({id_sql}, {_POSTGRESQL_VALUES}, ?) ON CONFLICT DO NOTHING"


def _sqlite_insert(id_sql: str) -> str:
    return f"{_INSERT}) VALUES ({id_sql}, {_SQLITE_VALUES}) ON CONFLICT (id) DO NOTHING"


@contextmanager
def _explain_key_errors(schema: str | None) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if is_postgresql_error(error, _INSUFFICIENT_PRIVILEGE) and "outbox_reader" in str(error):
            raise offset_grant_error(schema, "postgresql") from error
        # Only the error for a missing function has this signature, in any language.
        if "outbox_id_for_key(text, text)" not in str(error):
            raise
        raise RuntimeError(
            "cannot enqueue with an idempotency key: the function outbox_id_for_key does not exist; "
            "run `outbox migrate up` or your application's migrations, and check the option `schema`"
        ) from error
