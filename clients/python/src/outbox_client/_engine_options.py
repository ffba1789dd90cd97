"""Builds the engine's configuration."""

import itertools
import json
import os
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any

from . import _validate as validate
from ._database_url import engine_url, with_search_path

PROTOCOL = 1

_worker_numbers = itertools.count(1)

# A framework passes a function, which returns its current settings.
type Database = str | os.PathLike[str] | Callable[[], str | os.PathLike[str]]


class EngineOptions:
    """The binary and the database need to exist only when the worker starts.

    `database` is the application's. It is the store, unless `config` names one and so makes it a source.
    `writers` has the URLs of the sources to which the application enqueues, by default only `database`.
    """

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
        writers: Mapping[str, str] | None = None,
    ) -> None:
        self._database, self.binary, self._writers = database, binary, writers
        scheme = self._url().partition(":")[0]
        if binary is not None and not isinstance(binary, str | os.PathLike):
            raise TypeError(f"engine: must be the path of the outbox binary, not {type(binary).__name__}")
        self._fields = {
            "application": application or _program_name(),
            "once": bool(once),
            "schedule_queues": schedule_queues,
        }
        self._config = _copy(config)
        store = _table(self._config, "store")
        self._is_source = _has_url(store)
        if scheme == "mysql" and not self._is_source:
            raise ValueError(
                "config: store.url is missing; MySQL is a source, so the jobs' state needs a store: pass "
                'config={"store": {"url": "postgres://..."}}, or "sqlite://outbox.db" on a single machine'
            )
        self._schema = validate.optional_text("schema", schema, 63)
        self._names_source = bool(_table(dict(self._config), "source").keys() & {"url", "url_file", "schema"})
        if self._schema is not None:
            self._place_schema(self._schema, scheme)
        if metrics is not None:
            _table(self._config, "http")["listen"] = validate.text("metrics", metrics, 255)

    def config(self) -> dict[str, Any]:
        config = _copy(self._config)
        table = _table(config, "source" if self._is_source else "store")
        if not _has_url(table):
            table["url"] = self._url()
        return config

    def request(self, queues: list[str], token: str | None, worker: Mapping[str, str]) -> bytes:
        """Returns the line that starts the engine."""
        config = self.config()
        _table(config, "workers")["queues"] = queues
        for queue in queues:
            if "queues" in config and queue in _table(config, "queues"):
                _table(config["queues"], queue).setdefault("workers", True)
        request = {"protocol": PROTOCOL, "token": token, "worker": worker, "config": config}
        if "source" in config:
            request["writers"] = self._own_writers() if self._writers is None else dict(self._writers)
        return json.dumps({**request, **self._fields}).encode() + b"\n"

    def _place_schema(self, schema: str, scheme: str) -> None:
        if scheme != "postgres":
            fix = "set store.postgres.schema in config" if self._is_source else "omit it for SQLite"
            raise ValueError(f"schema: applies only if database is PostgreSQL; {fix}")
        if not self._is_source:
            _table(self._config["store"], "postgres")["schema"] = schema
        elif "*" in schema:
            raise ValueError("schema: must name one schema; put a pattern in config, as source.schema")
        else:
            _table(self._config, "source").setdefault("schema", schema)

    def _own_writers(self) -> dict[str, str]:
        # A connection pooler can reject the search path, so it is sent only if the source could be elsewhere.
        if not self._is_source or (self._schema and not self._names_source):
            return {}
        return {"database": with_search_path(self._url(), self._schema) if self._schema else self._url()}

    def _url(self) -> str:
        return engine_url(self._database() if callable(self._database) else self._database)


def describe_worker(name: str) -> dict[str, str]:
    """Call this once per worker, because each worker of a process needs its own heartbeat."""
    worker, number = {"name": name, "language": "Python"}, next(_worker_numbers)
    return worker if number == 1 else {**worker, "instance": str(number)}


def _has_url(table: Mapping[str, object]) -> bool:
    return "url" in table or "url_file" in table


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
