"""Decides which of Django's databases are sources, which of those are read, and which tenant each one is."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections, router

from . import _config as config
from . import _mysql as mysql

APP_LABEL = "outbox_client"

# The NAME of each alias before a test runner has replaced it.
_original_names: dict[str, Any] = {}
_tenant_aliases: dict[str, str] = {}


def remember_names() -> None:
    for alias, settings in connections.settings.items():
        _original_names.setdefault(alias, settings["NAME"])


def has_outbox(conn: Any) -> bool:
    is_supported = conn.vendor in ("mysql", "postgresql", "sqlite")
    return is_supported and bool(router.allow_migrate(conn.alias, APP_LABEL))


def is_mirror(conn: Any) -> bool:
    return bool(conn.settings_dict["TEST"]["MIRROR"])


def is_source(conn: Any) -> bool:
    """Whether the database's rows must be copied to a store. Otherwise it is a store itself."""
    if conn.vendor != "sqlite":
        return bool(conn.vendor == "mysql")
    return not _is_named_store(conn) if config.has_url("store") else is_covered(conn)


def is_covered(conn: Any) -> bool:
    """Whether the source has the database's name. Only the engine can tell whether the server is the same."""
    if (url := config.source_url()) is not None:
        return _matching_name(conn, url) is not None
    source = _default_source()
    return source is not None and (source.alias == conn.alias or _location(source) == _location(conn))


def tenant_name(conn: Any) -> str | None:
    """Returns the `job.tenant` of the database's jobs."""
    url = config.source_url()
    if url is None or "*" not in (pattern := _name_in(url)) or (name := _matching_name(conn, url)) is None:
        return None
    _, dot, extension = pattern.partition("*")[2].rpartition(".")
    return name.removesuffix(dot + extension) if conn.vendor == "sqlite" and dot else name


def tenant_alias(tenant: str | None) -> str | None:
    """Returns the key in DATABASES for a `job.tenant`, or `None` for a job without a tenant.

    Raises `LookupError` if the tenant has no alias, so that its job cannot run on another database.
    """
    if tenant is None:
        return None
    alias = _tenant_aliases.get(tenant)
    if alias is not None and alias in connections and tenant_name(connections[alias]) == tenant:
        return alias
    # A replica has its primary's name. The last alias of a name wins.
    ranked = sorted(every_database(), key=lambda conn: (is_mirror(conn), not has_outbox(conn)))
    aliases = {name: str(conn.alias) for conn in reversed(ranked) if (name := tenant_name(conn))}
    _tenant_aliases.update(aliases)
    if tenant not in aliases:
        raise LookupError(
            f"cannot find the alias of the tenant {tenant!r}: no database in DATABASES has that name and "
            'matches the pattern in OUTBOX["CONFIG"]["source"]; add it, and restart the worker'
        )
    return aliases[tenant]


def every_database() -> Iterator[Any]:
    """Yields unopened connections. The thread does not keep them, because there may be thousands."""
    return map(connections.create_connection, list(connections))


def require_reader(conn: Any) -> None:
    """Refuses an enqueue whose row would stay in its database forever."""
    refusal = f"cannot enqueue on the database {conn.alias!r}, because nothing would read it"
    if not config.has_source():
        if conn.vendor == "mysql" and not config.option("URL"):
            raise ImproperlyConfigured(f"{refusal}: MySQL needs a store; {config.ADD_STORE}")
    elif is_source(conn):
        # Only a test can use a database in memory.
        if not is_covered(conn) and _location(conn) is not None:
            source = None if config.has_url("source") else _default_source()
            cause = f"the only source is {source.alias!r}" if source else "source.url does not match it"
            raise ImproperlyConfigured(
                f"{refusal}: {cause}; enqueue on a database that is read, or set "
                f'OUTBOX["CONFIG"]["source"]["url"] to a URL or pattern that matches {_location(conn)}'
            )
    elif config.store_url() and not _is_named_store(conn):
        raise ImproperlyConfigured(
            f"{refusal}: store.url names another store, and PostgreSQL cannot be a source; "
            'remove the URL from OUTBOX["CONFIG"]["store"], so that this database is the store'
        )


def sqlite_path(name: Any) -> Path | None:
    """Returns the file that a NAME refers to, or `None` for a database in memory."""
    name = os.fspath(name)
    if name == ":memory:" or "mode=memory" in name:
        return None
    return Path(unquote(urlsplit(name).path) if name.startswith("file:") else name).absolute()


def _default_source() -> Any:
    """Returns the database that a project with a store, but without `source.url`, reads."""
    if config.has_url("store"):
        for alias in [DEFAULT_DB_ALIAS, *connections]:
            if is_source(conn := connections[alias]) and has_outbox(conn) and not is_mirror(conn):
                return conn
    return None


def _is_named_store(conn: Any) -> bool:
    url = config.store_url() or ""
    if conn.vendor == "sqlite":
        return _matching_name(conn, url) is not None
    # A service file or a variable can have the name instead.
    names = {_name_in(url), _original_name(conn)}
    return url.startswith("postgres") and (len(names) == 1 or not all(names))


def _matching_name(conn: Any, url: str) -> str | None:
    """Returns the name of the database or its file, if the URL or pattern matches it."""
    location, file = _location(conn), config.sqlite_file(url)
    if isinstance(location, Path) and file:
        if os.path.realpath(location) == os.path.realpath(file):
            return file.name
        if os.path.realpath(location.parent) != os.path.realpath(file.parent):
            return None
        name = location.name
    elif isinstance(location, str) and url.startswith(("mysql", "mariadb")):
        name = location
    else:
        return None
    prefix, star, suffix = _name_in(url).partition("*")
    matches = name.startswith(prefix) and name[len(prefix) :].endswith(suffix) if star else name == prefix
    return name if matches else None


def _name_in(url: str) -> str:
    file = config.sqlite_file(url)
    return file.name if file else unquote(url.partition("://")[2].partition("?")[0].partition("/")[2])


def _location(conn: Any) -> str | Path | None:
    """Returns the name of a MySQL database, or the path of a SQLite file."""
    if conn.vendor == "sqlite":
        return sqlite_path(_original_name(conn))
    if conn.vendor != "mysql":
        return None
    return mysql.database_name(conn, _original_name(conn))


def _original_name(conn: Any) -> Any:
    """Undoes the renaming by a test runner, but not by an application that switches between tenants."""
    name, test = conn.settings_dict["NAME"], conn.settings_dict["TEST"]
    original = _original_names.get(conn.alias, name)
    if name == original:
        return name
    test_name = connections.settings.get(test["MIRROR"], conn.settings_dict)["TEST"]["NAME"]
    # Parallel runners add a suffix.
    prefix = os.path.splitext(test_name)[0] if test_name else "test_"
    is_test = os.fspath(name).startswith(prefix) or (conn.vendor == "sqlite" and conn.is_in_memory_db())
    return original if is_test else name
