"""Reads the setting OUTBOX, and the store and source that it names."""

import os
import sys
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

SETTINGS = ("CONFIG", "ENGINE", "TOKEN", "URL")

ADD_STORE = (
    'add OUTBOX = {"CONFIG": {"store": {"url": "sqlite://outbox.db"}}} to your settings, '
    "with a postgresql:// URL if the workers run in containers or on several machines"
)


def option(name: str) -> Any:
    return getattr(settings, "OUTBOX", {}).get(name)


def engine_config() -> Any:
    """Returns CONFIG with absolute paths, so that a worker in another directory finds the same store."""
    config = option("CONFIG")
    for name in ("store", "source"):
        if (url := _table(name).get("url")) and (path := sqlite_file(url)):
            config = {**config, name: {**config[name], "url": sqlite_url(path)}}
    return config


def has_url(table: str) -> bool:
    """Whether CONFIG names the database of the table "store" or "source"."""
    return bool(_table(table).keys() & {"url", "url_file"})


def has_source() -> bool:
    """With a store alone, the source is one of Django's databases."""
    return has_url("store") or has_url("source")


def store_url() -> str | None:
    return _table("store").get("url")


def source_url() -> str | None:
    table = _table("source")
    return _read_source_url(table["url_file"]) if "url_file" in table else table.get("url")


def store_schema() -> object:
    postgres = _table("store").get("postgres")
    return postgres.get("schema", "public") if isinstance(postgres, Mapping) else "public"


def source_schema() -> str | None:
    return _table("source").get("schema")


def schema_pattern() -> str | None:
    """Returns `source.schema` if each tenant has a schema."""
    schema = source_schema()
    return schema if isinstance(schema, str) and "*" in schema else None


def sqlite_file(url: object) -> Path | None:
    """Returns the absolute path in one of the relay's URLs, or `None` unless that names a SQLite file."""
    if not isinstance(url, str) or not url.startswith("sqlite:"):
        return None
    path = unquote(url.removeprefix("sqlite:").removeprefix("//").partition("?")[0])
    return None if path in ("", ":memory:") else _project_directory() / os.path.expanduser(path)


def sqlite_url(path: Path) -> str:
    return "sqlite://" + quote(os.fsencode(path), safe="/*")


def _table(name: str) -> Mapping[str, Any]:
    """The commands report a value of the wrong type."""
    config = option("CONFIG")
    table = config.get(name) if isinstance(config, Mapping) else None
    return table if isinstance(table, Mapping) else {}


@cache
def _read_source_url(path: str | Path) -> str:
    try:
        url = Path(path).read_text("utf-8").strip()
    except OSError as error:
        raise ImproperlyConfigured(
            f"cannot tell which databases the outbox reads: source.url_file: {error}; "
            "make that file readable for every process that migrates or enqueues"
        ) from None
    if url.startswith("sqlite:") and not url.startswith("sqlite:///"):
        raise ImproperlyConfigured(
            f"source.url_file: {path} has a relative path, which would depend on each process's directory; "
            "write sqlite:///ABSOLUTE/PATH"
        )
    return url


def _project_directory() -> Path:
    """Returns BASE_DIR, or else the directory from which the settings were imported."""
    if directory := getattr(settings, "BASE_DIR", None):
        return Path(directory).absolute()
    name = getattr(settings, "SETTINGS_MODULE", None) or os.environ.get("DJANGO_SETTINGS_MODULE", "")
    if not (file := getattr(sys.modules.get(name), "__file__", None)):
        return Path.cwd()
    return Path(file).absolute().parents[name.count(".") + (Path(file).stem == "__init__")]
