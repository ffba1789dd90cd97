"""Finds the engine's binary, and builds its configuration."""

import json
import os
import shutil
import sys
from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Any

from . import _validate as validate
from ._api import WorkerError
from ._database_url import engine_url

PROTOCOL = 1

INSTALL_FIX = (
    'install the release files with pip install --no-index --find-links dist "outbox-client[engine]", '
    "put outbox on PATH, or pass its path as engine"
)


class EngineOptions:
    """The binary and the database need to exist only when the worker starts."""

    def __init__(
        self,
        database: object,
        schema: str | None,
        config: Mapping[str, object] | None,
        binary: str | os.PathLike[str] | None,
        application: str | None,
    ) -> None:
        is_sqlite = engine_url(database).startswith("sqlite:")
        if binary is not None and not isinstance(binary, str | os.PathLike):
            raise TypeError(f"engine: must be the path of the outbox binary, not {type(binary).__name__}")
        self._database, self._binary = database, binary
        self._application = application or _program_name()
        self._config = _copy(config)
        store = _table(self._config, "store")
        if "url" in store or "url_file" in store:
            raise ValueError("config: must not set store.url or store.url_file; pass the URL as database")
        if schema is not None:
            if is_sqlite:
                raise ValueError("schema: applies only to PostgreSQL; omit it for SQLite")
            _table(store, "postgres")["schema"] = validate.text("schema", schema, 63)

    def request(self, queues: list[str], token: str | None) -> bytes:
        """Returns the line that starts the engine."""
        config = _copy(self._config)
        config["store"]["url"] = engine_url(self._database)
        _table(config, "workers")["queues"] = queues
        for queue in queues:
            if "queues" in config and queue in _table(config, "queues"):
                _table(config["queues"], queue).setdefault("workers", True)
        request = {"protocol": PROTOCOL, "token": token, "application": self._application, "config": config}
        return json.dumps(request).encode() + b"\n"

    def find_binary(self) -> str:
        if self._binary is None:
            if not (path := _packaged_binary() or shutil.which("outbox")):
                raise WorkerError(f"cannot find the outbox binary; {INSTALL_FIX}")
        elif not (path := shutil.which(os.path.abspath(self._binary)) or shutil.which(self._binary)):
            raise WorkerError(
                f"engine: {os.fspath(self._binary)!r} is not an executable file; "
                "pass the path of the outbox binary"
            )
        return os.path.abspath(path)


def _packaged_binary() -> str | None:
    """The environment's scripts may not be on PATH. On some platforms, the package has no binary."""
    # Importing this module is slow, and producers do not need it.
    from importlib import metadata

    with suppress(metadata.PackageNotFoundError):
        package = metadata.distribution("outbox-engine")
        for file in package.files or []:
            if file.name in ("outbox", "outbox.exe"):
                # After `pip install --target`, the recorded path is wrong.
                for path in (package.locate_file(file), package.locate_file(f"bin/{file.name}")):
                    if found := shutil.which(str(path)):
                        return found
    return None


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
