"""The job that a handler receives, and the exceptions with which a handler chooses an outcome."""

import base64
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from . import _unset_header as unset_header
from . import _validate as validate
from ._receipt import EncodeResult, to_json, to_receipt
from ._session import AsyncSession, BlockingSession, Session, run_blocking
from ._sources import run_on_store
from ._statement import Parameters, Statement, qualified

TENANT_HEADER = "x-outbox-source"

_ACK_ON_SOURCE_FIX = (
    "return from the handler instead, and make its writes idempotent, "
    'for example with `if once(conn, "jobs", job.id):` in their transaction'
)

ACK_AUTOCOMMIT_ERROR = (
    "so the ack would not commit together with your writes; "
    "begin a transaction first, or return from the handler without calling ack"
)


class Permanent(Exception):
    """Raise this in a handler to make the job a dead letter without further attempts.

    By default, a dead letter blocks the later jobs with its `key` or `unique_key`,
    until you retry or discard it.
    """


class Snooze(Exception):
    """Raise this in a handler to run the job again after `seconds`, without using up an attempt.

    The first line of `reason` is stored with the job, and `outbox show` displays it.
    """

    def __init__(self, seconds: float | timedelta, reason: str | None = None) -> None:
        self.seconds = validate.seconds("seconds", seconds, 0, 365 * validate.DAY)
        self.reason = None if reason is None else str(reason)
        super().__init__(self.seconds)


@dataclass
class JobControl:
    """The state that a job shares with the thread that renews its lease."""

    cancelled: bool = False
    # From then on, the handler may return without having finished its work.
    has_seen_cancellation: bool = False
    # A cancellation, such as a timeout, has decided the outcome, whatever the handler does.
    is_outcome_replaced: bool = False
    ack_attempted: bool = False
    # While this is set, a lost lease does not cancel the job, because that is how a committed ack looks.
    acked: bool = False
    # The worker's schema, which is the default for an ack.
    schema: str | None = None
    # A test's job has no lease, so the database would reject its ack.
    is_test: bool = False
    # The result of an ack is encoded like the handler's return value.
    encode_result: EncodeResult = to_json


class Job:
    """One run of a job. Only a worker and `Job.for_test` create jobs."""

    def __init__(self, fields: dict[str, Any], control: JobControl) -> None:
        self.id: str = fields["id"]
        self.token: str = fields["token"]
        self.queue: str = fields["queue"]
        self.event_type: str = fields["event_type"]
        self.aggregate_type: str = fields["aggregate_type"]
        self.aggregate_id: str = fields["aggregate_id"]
        self.headers: dict[str, str] = unset_header.application_headers(fields["headers"])
        self._unset_header: str | None = fields["headers"].get(unset_header.NAME)
        self.attempt: int = fields["attempt"]
        self.max_attempts: int = fields["max_attempts"]
        self.lost_count: int = fields["lost_count"]
        self.created_at: datetime = datetime.fromisoformat(fields["created_at"])
        binary = fields.get("payload_base64")
        self.payload: Any = fields["payload"] if binary is None else base64.b64decode(binary)
        self._control = control

    @classmethod
    def for_test(
        cls,
        payload: Any = None,
        *,
        id: str | None = None,
        queue: str = "default",
        event_type: str = "test",
        aggregate_type: str = "outbox-job",
        aggregate_id: str | None = None,
        headers: Mapping[str, str] | None = None,
        attempt: int = 1,
        max_attempts: int = 6,
        lost_count: int = 0,
        created_at: datetime | None = None,
        cancelled: bool = False,
    ) -> Job:
        """Returns a job that you can pass to a handler in a unit test. Its `ack` runs no SQL."""
        job_id = id or str(uuid.uuid4())
        fields = {
            "id": job_id,
            "token": f"{job_id}.0",
            "queue": queue,
            "event_type": event_type,
            "aggregate_type": aggregate_type,
            "aggregate_id": job_id if aggregate_id is None else aggregate_id,
            "headers": dict(headers or {}),
            "attempt": attempt,
            "max_attempts": max_attempts,
            "lost_count": lost_count,
            "created_at": (created_at or datetime.now(UTC)).astimezone(UTC).isoformat(),
            "payload": payload,
        }
        return cls(fields, JobControl(cancelled=cancelled, is_test=True))

    def __repr__(self) -> str:
        return f"Job(id={self.id!r}, event_type={self.event_type!r}, attempt={self.attempt})"

    @property
    def tenant(self) -> str | None:
        """The name of the tenant whose database the job came from, or `None` without `x-outbox-source`."""
        return self.headers.get(TENANT_HEADER)

    @property
    def cancelled(self) -> bool:
        """Whether the handler must stop. Once you have read `True`, the handler's result is ignored."""
        if self._control.cancelled:
            self._control.has_seen_cancellation = True
        return self._control.has_seen_cancellation

    def ack(self, conn: object, *, result: object = None, schema: str | None = None) -> None:
        """Acks the job in the transaction of `conn`, so that its writes take effect exactly once.

        Commit before the handler returns, or the attempt fails. If the lease is lost, the driver raises an
        error that contains `outbox_lease_lost`, and the database discards the transaction's writes.
        `result` becomes the job's result, instead of the return value. `schema` defaults to the worker's.

        Ack last. On PostgreSQL, an earlier ack can deadlock with a transaction that enqueues the job's
        idempotency key again. Under REPEATABLE READ or SERIALIZABLE, retry the transaction after
        SQLSTATE 40001. On a source, such as MySQL, this raises `SourceError`.
        """
        run_blocking(self._ack(BlockingSession(conn), result, schema))

    async def ack_async(self, conn: object, *, result: object = None, schema: str | None = None) -> None:
        """Like `ack`, for an async connection or session."""
        await self._ack(AsyncSession(conn), result, schema)

    async def _ack(self, db: Session, result: object, schema: str | None) -> None:
        self._control.ack_attempted = self._control.acked = True
        try:
            if not self._control.is_test:
                schema = self._control.schema if schema is None else schema
                statement = self._ack_statement(to_receipt(result, self._control.encode_result), schema)
                action = "ack the job in your transaction"
                self._on_ack(await run_on_store(db, db.execute, statement, action, _ACK_ON_SOURCE_FIX))
        except BaseException:
            self._control.acked = False
            raise

    def _ack_statement(self, receipt: str | None, schema: str | None) -> Statement:
        values: Parameters = [self.token, receipt]
        return Statement(
            qualified(schema, "outbox_ack"),
            ("SELECT {target}(?, ?)", values),
            ("INSERT INTO {target} (token, result) VALUES (?, ?)", values),
            autocommit_error=ACK_AUTOCOMMIT_ERROR,
        )

    def _on_ack(self, changed_rows: int) -> None:
        """`drain` overrides this to learn whether the ack has found the job's row."""
