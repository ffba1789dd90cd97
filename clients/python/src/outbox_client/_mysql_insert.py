"""Inserts events into a source on MySQL or MariaDB, by the rules of the outbox-schema crate."""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from ._driver_adapters import is_mysql_error
from ._event import MAX_DELAY, Event, key_hash
from ._session import Session
from ._sources import offset_grant_error
from ._statement import MYSQL_NOW_US, Parameters, Statement, qualified

_BINARY_CONTENT_TYPE = "application/octet-stream"

# The errors for a missing privilege on a table and on a column.
_ACCESS_DENIED = (1142, 1143)

# The server closes the connection if a statement exceeds max_allowed_packet, so stay far below its defaults.
_MAX_STATEMENT_BYTES = 1 << 20
# Each number of rows has its own SQL, which this package and SQLAlchemy cache.
_MAX_STATEMENT_ROWS = 100
# An upper bound for the SQL around a row's values.
_ROW_OVERHEAD_BYTES = 1024

# The id already covers an idempotency key, and the relay rejects a row that has both.
_INSERT = """INSERT INTO {target} (id, queue, aggregate_type, aggregate_id, event_type, content_type, headers,
    destination, max_retries, priority, delay_seconds, payload) VALUES """
# An id and the fields of an `Event`. The statement has one time, which is also the row's `inserted_us`.
_ROW = f"""(?, ?, ?, ?, ?, ?, ?, ?, CAST(? AS SIGNED), CAST(? AS SIGNED), coalesce(
    least(greatest((CAST(? AS SIGNED) * 1000 - {MYSQL_NOW_US} + 999999) DIV 1000000, 0), {MAX_DELAY}),
    (CAST(? AS SIGNED) + 999) DIV 1000), ?)"""

# A user that may only insert can run this, but cannot see outbox_reader.
_HAS_OFFSET = "SHOW FULL COLUMNS FROM {target} WHERE `Comment` = 'Keys use outbox_reader.id_offset'"
# If only outbox_tasks was created again, outbox_reader can lack the column. The outer query then provides it.
_SELECT_OFFSET = "SELECT (SELECT id_offset FROM {target}) FROM (SELECT 0 AS id_offset) AS version_1"


async def insert(db: Session, events: Mapping[str, Event], schema: str | None) -> None:
    """Inserts all of the events or none. `events` has their ids as keys."""
    rows = [_row(event_id, event) for event_id, event in events.items()]
    await _require_room(db, max(map(_size, rows)))
    table = qualified(schema, "outbox_tasks")
    statements = [
        Statement(table, mysql=(_INSERT + ", ".join([_ROW] * len(chunk)), [v for row in chunk for v in row]))
        for chunk in _chunks(rows)
    ]
    if len(statements) == 1:
        await db.execute(statements[0])
    else:
        await _execute_atomically(db, statements)


def id_for_key(queue: str, key: str, offset: int) -> str:
    start, last_bits = key_hash(queue, key)
    return f"{start}{(last_bits + offset) % 2**48:012x}"


async def read_offset(db: Session, schema: str | None) -> int:
    """Returns what the source adds to the id of an idempotency key."""
    if not await db.query(Statement(qualified(schema, "outbox_tasks"), mysql=(_HAS_OFFSET, []))):
        return 0
    reader = qualified(schema, "outbox_reader")
    try:
        [(offset,)] = await db.query(Statement(reader, mysql=(_SELECT_OFFSET, [])))
    except Exception as error:
        if not is_mysql_error(error, *_ACCESS_DENIED):
            raise
        raise offset_grant_error(schema, "mysql") from error
    if offset is None:
        raise RuntimeError(
            "cannot enqueue with an idempotency key: outbox_reader has lost its row, as it does in a dump of "
            "the schema; run `outbox migrate up`, or call `migrate`"
        )
    return int(offset)


def _row(event_id: str, event: Event) -> Parameters:
    if isinstance(event.payload, bytes) and event.content_type is None:
        # Without a content type, the relay would label bytes that happen to parse as application/json.
        event = event._replace(content_type=_BINARY_CONTENT_TYPE)
    return [event_id, *(value.encode() if isinstance(value, str) else value for value in event)]


def _size(row: Parameters) -> int:
    """Returns the row's bytes in a statement, where Base64 needs 4 for every 3."""
    return _ROW_OVERHEAD_BYTES + sum(len(value) for value in row if value) * 4 // 3


def _chunks(rows: list[Parameters]) -> Iterator[list[Parameters]]:
    chunk: list[Parameters] = []
    size = 0
    for row in rows:
        size += _size(row)
        if chunk and (size > _MAX_STATEMENT_BYTES or len(chunk) == _MAX_STATEMENT_ROWS):
            yield chunk
            chunk, size = [], _size(row)
        chunk.append(row)
    yield chunk


async def _require_room(db: Session, size: int) -> None:
    """Refuses a row for which the server would close the connection, and so end the caller's transaction."""
    if size <= _MAX_STATEMENT_BYTES:
        return
    [(limit,)] = await db.query(Statement((), mysql=("SELECT @@max_allowed_packet", [])))
    if size > int(limit):
        raise ValueError(
            f"payload: needs a statement of {size} bytes, but the server's max_allowed_packet is {limit}; "
            "raise that setting, or store the data elsewhere and enqueue a reference to it"
        )


async def _execute_atomically(db: Session, statements: list[Statement]) -> None:
    if await db.has_transaction():
        begin = "SAVEPOINT outbox_batch"
        commit, rollback = f"RELEASE {begin}", f"ROLLBACK TO {begin}"
    else:
        begin = "START TRANSACTION"
        commit, rollback = "COMMIT AND NO CHAIN NO RELEASE", "ROLLBACK AND NO CHAIN NO RELEASE"
    await db.execute_script(begin)
    try:
        for statement in statements:
            await db.execute(statement)
    except BaseException:
        # After a deadlock or a lost connection, the server has already rolled back.
        with suppress(Exception):
            await db.execute_script(rollback)
        raise
    await db.execute_script(commit)
