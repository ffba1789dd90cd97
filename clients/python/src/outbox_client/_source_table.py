"""Presents the rows of a source as the jobs of a store, for the test helpers.

A source has no columns for a job's state. A finished row is deleted, and a postponed one keeps its state in a
header, so that a rollback undoes both.
"""

import hashlib
import json
import re
from contextlib import suppress
from typing import Any, NamedTuple
from uuid import UUID

from ._job_info import StoredJob, stored_headers
from ._job_table import JobTable
from ._mysql_insert import id_for_key, read_offset
from ._session import Session
from ._statement import Parameters, Statement

# Its value is a JSON object with some fields of `StoredJob`.
_STATE_HEADER = "x-outbox-drain"

# On MySQL, a payload with any other content type is binary.
_JSON_TYPE = re.compile(r"[^;]*[/+]json\s*(;|$)", re.IGNORECASE)

_TEXTS = ("id", "queue", "event_type", "aggregate_type", "aggregate_id", "content_type", "headers")
_SHARED_COLUMNS = "seq, inserted_us, max_retries, priority, payload"
_SQLITE_COLUMNS = f"{', '.join(_TEXTS)}, NULL, {_SHARED_COLUMNS}, available_at"
# The server does not convert bytes to the connection's character set.
_MYSQL_TEXTS = ", ".join(f"CAST({name} AS BINARY)" for name in (*_TEXTS, "idempotency_key"))
_MYSQL_COLUMNS = f"{_MYSQL_TEXTS}, {_SHARED_COLUMNS}, inserted_us DIV 1000 + delay_seconds * 1000"
_HAS_SEQ = "seq = CAST(? AS SIGNED INTEGER)"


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


class SourceTable(JobTable):
    """Changes rows only by `seq`. Otherwise MySQL would lock the whole table against other connections."""

    def __init__(self, db: Session, schema: str | None) -> None:
        super().__init__(db, schema)
        # The row of each job. MySQL also accepts later rows with the same id, which the relay would drop.
        self._rows: dict[str, _Row] = {}
        self._repeated_rows: dict[str, set[int]] = {}
        self._finished: dict[str, StoredJob] = {}

    async def _unfinished(self, condition: str, parameters: Parameters) -> list[StoredJob]:
        jobs: dict[str, StoredJob] = {}
        for row, job in await self._select(condition, parameters):
            if job.id in self._finished:
                await self._delete(row.seq)
            elif job.id in jobs:
                self._repeated_rows.setdefault(job.id, set()).add(row.seq)
            else:
                jobs[job.id], self._rows[job.id] = job, row
        return list(jobs.values())

    async def read(self, job: StoredJob) -> StoredJob | None:
        if job.id in self._finished:
            return self._finished[job.id]
        rows = await self._select(_HAS_SEQ, [str(self._rows[job.id].seq)])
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
        await self._update(job, "headers = ?", [_headers_with_state(job)])

    async def copy_payload(self, original: StoredJob, job: StoredJob) -> None:
        row, headers = self._rows[original.id], _headers_with_state(job._replace(headers=original.headers))
        await self._update(
            job, "payload = ?, content_type = ?, headers = ?", [row.payload, row.content_type, headers]
        )

    async def reset(self) -> None:
        await self._execute("DELETE FROM {target}", [])

    async def _finish(self, job: StoredJob) -> None:
        if await self.read(job):
            for seq in [self._rows[job.id].seq, *self._repeated_rows.get(job.id, ())]:
                await self._delete(seq)
        self._finished[job.id] = job._replace(settled_at=await self.now())

    async def _delete(self, seq: int) -> None:
        await self._execute(f"DELETE FROM {{target}} WHERE {_HAS_SEQ}", [str(seq)])

    async def _update(self, job: StoredJob, assignments: str, parameters: Parameters) -> None:
        if await self.read(job):
            update = f"UPDATE {{target}} SET {assignments} WHERE {_HAS_SEQ}"
            await self._execute(update, [*parameters, str(self._rows[job.id].seq)])

    async def _execute(self, sql: str, parameters: Parameters) -> None:
        await self._db.execute(Statement.portable(self._table, sql, parameters))

    async def _select(self, condition: str, parameters: Parameters) -> list[tuple[_Row, StoredJob]]:
        sqlite, mysql = (
            (f"SELECT {columns} FROM {{target}} WHERE {condition} ORDER BY seq", parameters)
            for columns in (_SQLITE_COLUMNS, _MYSQL_COLUMNS)
        )
        is_mysql = await self._db.dialect() == "mysql"
        rows = await self._db.query(Statement(self._table, sqlite=sqlite, mysql=mysql))
        decoded = [_decode_mysql(_Row(*row)) if is_mysql else _Row(*row) for row in rows]
        return [(row, _stored_job(row, await self._id(row))) for row in decoded]

    async def _id(self, row: _Row) -> str:
        """A plain INSERT can leave the id out. This then derives it as the relay does."""
        if row.id:
            return str(UUID(row.id))
        if row.idempotency_key:
            offset = await read_offset(self._db, self._schema)
            return id_for_key(row.queue or "default", row.idempotency_key, offset)
        digest = hashlib.sha256(f"\0{row.seq}\0{row.inserted_us}".encode()).digest()
        return str(UUID(bytes=(row.inserted_us // 1000).to_bytes(6) + digest[6:16], version=7))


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
        payload_bytes=None,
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
