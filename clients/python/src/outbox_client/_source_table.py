"""Presents the rows of a source as the jobs of a store, for the test helpers.

A source has no columns for a job's state. A finished row is deleted, and a postponed one keeps its state in a
header, so that a rollback undoes both.
"""

import hashlib
import json
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple
from uuid import UUID

from ._job_info import StoredJob, stored_headers
from ._job_table import JobTable
from ._mysql_insert import id_for_key, read_offset
from ._session import Session
from ._statement import Parameters, Statement, qualified

# Its value is a JSON object with some fields of `StoredJob`.
_STATE_HEADER = "x-outbox-drain"

# On MySQL, a payload with any other content type is binary.
_JSON_TYPE = re.compile(r"[^;]*[/+]json\s*(;|$)", re.IGNORECASE)

_TEXTS = ("id", "queue", "event_type", "aggregate_type", "aggregate_id", "content_type", "headers")
_NUMBERS = "seq, inserted_us, max_retries, priority"
_SQLITE_COLUMNS = f"{', '.join(_TEXTS)}, NULL, {_NUMBERS}, payload, available_at"
# The server does not convert bytes to the connection's character set.
_MYSQL_TEXTS = ", ".join(f"CAST({name} AS BINARY)" for name in (*_TEXTS, "idempotency_key"))
_MYSQL_COLUMNS = f"{_MYSQL_TEXTS}, {_NUMBERS}, payload, inserted_us DIV 1000 + delay_seconds * 1000"
# Drivers can be set up to convert JSON, UUIDs and times.
_POSTGRESQL_TEXTS = ", ".join(f"CAST({name} AS text)" for name in (*_TEXTS, "idempotency_key"))
_POSTGRESQL_COLUMNS = f"""{_POSTGRESQL_TEXTS}, {_NUMBERS}, CAST(payload AS text),
    CASE WHEN isfinite(available_at) THEN CAST(extract(epoch FROM available_at) * 1000 AS bigint) END,
    payload_bytes"""
_POSTGRESQL_JSON_COLUMNS = ("headers", "payload")
_COLUMNS = {"sqlite": _SQLITE_COLUMNS, "mysql": _MYSQL_COLUMNS, "postgresql": _POSTGRESQL_COLUMNS}


class _Row(NamedTuple):
    id: str | None
    queue: str | None
    event_type: str | None
    key_type: str
    key_id: str
    content_type: str | None
    headers: str | None
    idempotency_key: str | None
    seq: int
    inserted_us: int
    max_retries: int | None
    priority: int | None
    payload: str | bytes | None
    available_at: int | None
    payload_bytes: bytes | None = None


class SourceTable(JobTable):
    def __init__(self, db: Session, schema: str | None) -> None:
        super().__init__(db, schema)
        # The row of each job. Except on SQLite, later rows can have the same id. The relay would drop them.
        self._rows: dict[str, _Row] = {}
        self._repeated_rows: dict[str, list[_Row]] = {}
        self._finished: dict[str, StoredJob] = {}

    async def _unfinished(self, condition: str, parameters: Parameters) -> list[StoredJob]:
        jobs: dict[str, StoredJob] = {}
        for row, job in await self._select(condition, parameters):
            if job.id in self._finished:
                await self._delete(row)
            elif job.id in jobs:
                self._repeated_rows.setdefault(job.id, []).append(row)
            else:
                jobs[job.id], self._rows[job.id] = job, row
        return list(jobs.values())

    async def read(self, job: StoredJob) -> StoredJob | None:
        if job.id in self._finished:
            return self._finished[job.id]
        rows = await self._select(await self._matches(self._rows[job.id]), [])
        # SQLite uses the number of a row again after a rollback.
        return next((current for _, current in rows if current.id == job.id), None)

    async def complete(self, job: StoredJob, receipt: str | None) -> None:
        await self._finish(job._replace(status="PUBLISHED", receipt=receipt))

    async def fail(self, job: StoredJob, error: str, retry_count: int) -> None:
        await self._finish(
            job._replace(status="FAILED", is_dead_letter=True, last_error=error, retry_count=retry_count)
        )

    async def postpone(self, job: StoredJob, milliseconds: int, error: str, retry_count: int) -> None:
        available_at = await self.now() + milliseconds
        job = job._replace(available_at=available_at, last_error=error, retry_count=retry_count)
        await self._update(job, {"headers": _headers_with_state(job)})

    async def copy_payload(self, original: StoredJob, job: StoredJob) -> None:
        row, headers = self._rows[original.id], _headers_with_state(job._replace(headers=original.headers))
        values = {"payload": row.payload, "content_type": row.content_type, "headers": headers}
        if await self._db.dialect() == "postgresql":
            values["payload_bytes"] = row.payload_bytes
        await self._update(job, values)

    async def reset(self) -> None:
        await self._execute("DELETE FROM {target}", [])

    async def _finish(self, job: StoredJob) -> None:
        if await self.read(job):
            for row in [self._rows[job.id], *self._repeated_rows.pop(job.id, ())]:
                await self._delete(row)
        self._finished[job.id] = job._replace(settled_at=await self.now())

    async def _matches(self, row: _Row) -> str:
        """Returns the condition for one row. Without `seq`, MySQL would lock the whole table."""
        if row.id and await self._db.dialect() == "postgresql":
            # A handler's commit can give the row another `seq`.
            return f"id = '{UUID(row.id)}' AND inserted_us = {row.inserted_us}"
        return f"seq = {row.seq}"

    async def _delete(self, row: _Row) -> None:
        await self._execute(f"DELETE FROM {{target}} WHERE {await self._matches(row)}", [])

    async def _update(self, job: StoredJob, values: Mapping[str, str | bytes | None]) -> None:
        if await self.read(job):
            casts = _POSTGRESQL_JSON_COLUMNS if await self._db.dialect() == "postgresql" else ()
            changes = ", ".join(
                f"{name} = {'CAST(? AS text)::json' if name in casts else '?'}" for name in values
            )
            update = f"UPDATE {{target}} SET {changes} WHERE {await self._matches(self._rows[job.id])}"
            await self._execute(update, list(values.values()))

    async def _execute(self, sql: str, parameters: Parameters) -> None:
        await self._db.execute(Statement.portable(self._table, sql, parameters))

    async def _select(self, condition: str, parameters: Parameters) -> list[tuple[_Row, StoredJob]]:
        dialect = await self._db.dialect()
        order = "inserted_us, seq" if dialect == "postgresql" else "seq"
        select = f"SELECT {_COLUMNS[dialect]} FROM {{target}} WHERE {condition} ORDER BY {order}"
        rows = await self._db.query(Statement.portable(self._table, select, parameters))
        decoded = [_decode_mysql(_Row(*row)) if dialect == "mysql" else _Row(*row) for row in rows]
        return [(row, _stored_job(row, await self._id(row))) for row in decoded]

    async def _id(self, row: _Row) -> str:
        """A plain INSERT can leave the id out. This then derives it as the relay does."""
        if row.id:
            return str(UUID(row.id))
        if row.idempotency_key:
            return id_for_key(row.queue or "default", row.idempotency_key, await self._offset())
        digest = hashlib.sha256(f"\0{row.seq}\0{row.inserted_us}".encode()).digest()
        return str(UUID(bytes=(row.inserted_us // 1000).to_bytes(6) + digest[6:16], version=7))

    async def _offset(self) -> int:
        if await self._db.dialect() == "mysql":
            return await read_offset(self._db, self._schema)
        select = Statement(qualified(self._schema, "outbox_reader"), ("SELECT id_offset FROM {target}", []))
        [(offset,)] = await self._db.query(select)
        return int(offset)


def _decode_mysql(row: _Row) -> _Row:
    fields: dict[str, Any] = {
        name: bytes(value).decode()
        for name, value in row._asdict().items()
        if isinstance(value, bytes) and name != "payload"
    }
    row = row._replace(**fields)
    if isinstance(row.payload, bytes) and (not row.content_type or _JSON_TYPE.match(row.content_type)):
        with suppress(UnicodeDecodeError):
            return row._replace(payload=row.payload.decode())
    return row


def _stored_job(row: _Row, job_id: str) -> StoredJob:
    created_at = row.inserted_us // 1000
    job = StoredJob(
        id=job_id,
        queue=row.queue or "default",
        event_type=row.event_type or None,
        key_type=row.key_type,
        key_id=row.key_id,
        headers=row.headers,
        status="PENDING",
        is_dead_letter=False,
        retry_count=0,
        max_retries=row.max_retries,
        priority=row.priority or 0,
        last_error=None,
        receipt=None,
        payload=row.payload,
        payload_bytes=row.payload_bytes,
        available_at=row.available_at,
        created_at=created_at,
        updated_at=created_at,
        settled_at=None,
    )
    headers = stored_headers(job)
    state = json.loads(headers.pop(_STATE_HEADER, "{}"))
    return job._replace(headers=json.dumps(headers), **state)


def _headers_with_state(job: StoredJob) -> str:
    state = {name: getattr(job, name) for name in ("available_at", "last_error", "retry_count")}
    return json.dumps(stored_headers(job) | {_STATE_HEADER: json.dumps(state)})
