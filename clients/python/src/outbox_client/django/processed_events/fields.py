"""The columns of `processed_events`, with the types that the other libraries expect."""

from datetime import UTC, datetime, timedelta
from typing import Any

from django.conf import settings
from django.db import models
from django.utils import timezone

from ..._statement import SQLITE_NOW

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)


class KeyField(models.TextField):
    """Is binary on MySQL, where a text column could ignore case and trailing spaces."""

    def db_type(self, connection: Any) -> str:
        # For `text` in lower case, Django would add a second index on PostgreSQL.
        return "VARBINARY(1024)" if connection.vendor == "mysql" else "TEXT"

    def from_db_value(self, value: str | bytes | None, *_: object) -> str | None:
        return value.decode() if isinstance(value, bytes) else value


class UtcField(models.DateTimeField):
    """Is in UTC on MySQL, and in milliseconds since 1970 on SQLite, whatever the project's time zone is."""

    def db_type(self, connection: Any) -> str:
        return {"mysql": "DATETIME(6)", "sqlite": "INTEGER"}.get(connection.vendor, "TIMESTAMPTZ")

    def get_db_prep_value(self, value: Any, connection: Any, prepared: bool = False) -> Any:
        value = value if prepared else self.get_prep_value(value)
        if not isinstance(value, datetime):
            return value
        time = (timezone.make_aware(value) if timezone.is_naive(value) else value).astimezone(UTC)
        if connection.vendor == "sqlite":
            return (time - _EPOCH) // _MILLISECOND
        return time.replace(tzinfo=None) if connection.vendor == "mysql" else time

    def get_internal_type(self) -> str:
        """Keeps Django from converting the stored value by the connection's time zone."""
        return "UtcField"

    def from_db_value(self, value: int | datetime | None, _: object, connection: Any) -> datetime | None:
        if isinstance(value, int):
            value = _EPOCH + value * _MILLISECOND
        elif value is None or connection.vendor == "postgresql":
            return value
        time = value.replace(tzinfo=UTC)
        return time if settings.USE_TZ else timezone.make_naive(time)


class UtcNow(models.Func):
    template = "now()"

    def as_mysql(self, *_: object) -> tuple[str, tuple[()]]:
        return "UTC_TIMESTAMP(6)", ()

    def as_sqlite(self, *_: object) -> tuple[str, tuple[()]]:
        return SQLITE_NOW, ()
