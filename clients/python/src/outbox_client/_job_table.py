"""The operations with which the test helpers read and change the jobs of a store or a source."""

from abc import ABC, abstractmethod
from collections.abc import Sequence

from . import _validate as validate
from ._job_info import StoredJob
from ._session import Session
from ._statement import MYSQL_NOW_US, SQLITE_NOW, Parameters, Statement, qualified

_NOW = Statement(
    (),
    ("SELECT CAST(extract(epoch FROM clock_timestamp()) * 1000 AS bigint)", []),
    (f"SELECT {SQLITE_NOW}", []),
    (f"SELECT {MYSQL_NOW_US} DIV 1000", []),
)


class JobTable(ABC):
    """An operation that changes a job leaves it alone if it has finished in the meantime."""

    def __init__(self, db: Session, schema: str | None) -> None:
        self._db, self._schema, self._table = db, schema, qualified(schema, "outbox_tasks")

    async def now(self) -> int:
        """Returns the database's time in milliseconds since 1970."""
        [(milliseconds,)] = await self._db.query(_NOW)
        return int(milliseconds)

    async def unfinished(self, queues: Sequence[str] | None, key_id: str | None = None) -> list[StoredJob]:
        """Returns the jobs in the order of their insertion."""
        names: Parameters = [validate.text("queue", queue, 128) for queue in queues or ()]
        condition = f"coalesce(queue, 'default') IN ({', '.join('?' * len(names))})" if names else "1 = 1"
        if key_id is None:
            return await self._unfinished(condition, names)
        return await self._unfinished(f"{condition} AND aggregate_id = ?", [*names, key_id])

    @abstractmethod
    async def _unfinished(self, condition: str, parameters: Parameters) -> list[StoredJob]: ...

    @abstractmethod
    async def read(self, job: StoredJob) -> StoredJob | None:
        """Returns the current state of a job from `unfinished`, or `None` if the test has deleted it."""

    @abstractmethod
    async def complete(self, job: StoredJob, receipt: str | None) -> None: ...

    @abstractmethod
    async def fail(self, job: StoredJob, error: str, retry_count: int) -> None: ...

    @abstractmethod
    async def postpone(self, job: StoredJob, milliseconds: int, error: str, retry_count: int) -> None: ...

    @abstractmethod
    async def copy_payload(self, original: StoredJob, job: StoredJob) -> None:
        """Gives `job` the payload, content type and headers of `original`, which must be unfinished."""

    @abstractmethod
    async def reset(self) -> None: ...
