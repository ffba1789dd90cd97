"""Builds the engine's configuration."""

import itertools
import json
import os
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any

from . import _validate as validate
from ._database_url import engine_url

PROTOCOL = 1

_worker_numbers = itertools.count(1)

# A framework passes a function, which returns its current settings.
type Database = str | os.PathLike[str] | Callable[[], str | os.PathLike[str]]


class EngineOptions:
    """The binary and the database need to exist only when the worker starts."""

    def __init__(
        self,
        database: Database,
        schema: str | None,
        config: Mapping[str, object] | None,
        binary: str | os.PathLike[str] | None,
        application: str | None = None,
        metrics: str | None = None,
        once: bool = False,
        schedule_queues: list[str] | None = None,
    ) -> None:
        self._database, self.binary = database, binary
        is_sqlite = self._url().startswith("sqlite:")
        if binary is not None and not isinstance(binary, str | os.PathLike):
            raise TypeError(f"engine: must be the path of the outbox binary, not {type(binary).__name__}")
        self._fields = {
            "application": application or _program_name(),
            "once": bool(once),
            "schedule_queues": schedule_queues,
        }
        self._config = _copy(config)
        store = _table(self._config, "store")
        if "url" in store or "url_file" in store:
            raise ValueError("config: must not set store.url or store.url_file; pass the URL as database")
        if schema is not None:
            if is_sqlite:
                raise ValueError("schema: applies only to PostgreSQL; omit it for SQLite")
            _table(store, "postgres")["schema"] = validate.text("schema", schema, 63)
        if metrics is not None:
            _table(self._config, "http")["listen"] = validate.text("metrics", metrics, 255)

    def config(self) -> dict[str, Any]:
        config = _copy(self._config)
        config["store"]["url"] = self._url()
        return config

    def request(self, queues: list[str], token: str | None, worker: Mapping[str, str]) -> bytes:
        """Returns the line that starts the engine."""
        config = self.config()
        _table(config, "workers")["queues"] = queues
        for queue in queues:
            if "queues" in config and queue in _table(config, "queues"):
                _table(config["queues"], queue).setdefault("workers", True)
        request = {"protocol": PROTOCOL, "token": token, "worker": worker, "config": config}
        return json.dumps({**request, **self._fields}).encode() + b"\n"

    def _url(self) -> str:
        return engine_url(self._database() if callable(self._database) else self._database)


def describe_worker(name: str) -> dict[str, str]:
    """Call this once per worker, because each worker of a process needs its own heartbeat."""
    worker, number = {"name": name, "language": "Python"}, next(_worker_numbers)
    return worker if number == 1 else {**worker, "instance": str(number)}


def _program_name() -> str:
    spec = getattr(sys.modules.get("__main__"), "__spec__", None)
    return str(spec.name) if spec else os.path.basename(sys.argv[0] if sys.argv else "") or "python"


def _copy(config: Mapping[str, object] | None) -> dict[str, Any]:
    if not isinstance(config, Mapping | None):
        raise TypeError(
            f"config: must be a mapping with the tables of outbox.toml, not {type(config).__name__}"
        )
    try:
        return dict(json.loads(json.dumps(config or {}, default=_to_json, allow_nan=False)))
    except (TypeError, ValueError) as error:
        raise type(error)(f"config: {error}") from None


def _to_json(value: object) -> object:
    if isinstance(value, timedelta):
        return f"{round(value.total_seconds() * 1000)}ms"
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"cannot contain a {type(value).__name__}; use the values of outbox.toml")


def _table(parent: dict[str, Any], name: str) -> dict[str, Any]:
    table = parent.setdefault(name, {})
    if not isinstance(table, dict):
        raise TypeError(f"config: {name} must be a mapping, not {type(table).__name__}")
    return table
