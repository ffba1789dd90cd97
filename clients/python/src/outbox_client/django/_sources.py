"""Decides which of Django's databases are sources, which of those are read, and which tenant each one is."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections, router

from . import _config as config
from . import _mysql as mysql
from . import _postgres as postgres

APP_LABEL = "outbox_client"

_SCHEMES = {"mysql": ("mysql", "mariadb"), "postgresql": ("postgres",)}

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
    if conn.vendor not in ("postgresql", "sqlite"):
        return bool(conn.vendor == "mysql")
    if not config.has_url("store"):
        return is_covered(conn)
    return not _is_named_store(conn) or (conn.vendor == "postgresql" and _is_named_source(conn))


def has_tenant_schemas(conn: Any) -> bool:
    return conn.vendor == "postgresql" and config.schema_pattern() is not None and is_source(conn)


def is_tenant_schema(schema: str) -> bool:
    return _matches(config.schema_pattern() or "", schema)


def is_store_schema(conn: Any, schema: str | None) -> bool:
    """Whether the configured store is in this schema of the database, which a pattern then skips."""
    return schema == config.store_schema() and _is_named_store(conn)


def is_covered(conn: Any) -> bool:
    """Whether the source has the database's name. Only the engine can tell whether the server is the same."""
    if (url := config.source_url()) is not None:
        return _matching_name(conn, url) is not None
    if (source := _default_source()) is None:
        return False
    return bool(
        source.alias == conn.alias or (source.vendor, _location(source)) == (conn.vendor, _location(conn))
    )


def tenant_name(conn: Any) -> str | None:
    """Returns the `job.tenant` of the jobs that the connection enqueues."""
    return postgres.current_schema(conn) if has_tenant_schemas(conn) else _database_tenant(conn)


def _database_tenant(conn: Any) -> str | None:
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
    if config.schema_pattern():
        raise LookupError(
            f"cannot find the alias of the tenant {tenant!r}: it is a schema, because source.schema has a "
            "pattern; select that schema instead, as with schema_context(job.tenant) in django-tenants"
        )
    alias = _tenant_aliases.get(tenant)
    if alias is not None and alias in connections and _database_tenant(connections[alias]) == tenant:
        return alias
    # A replica has its primary's name. The last alias of a name wins.
    ranked = sorted(every_database(), key=lambda conn: (is_mirror(conn), not has_outbox(conn)))
    aliases = {name: str(conn.alias) for conn in reversed(ranked) if (name := _database_tenant(conn))}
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


def require_reader(conn: Any, schema: str | None) -> None:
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
        if has_tenant_schemas(conn):
            _require_tenant(conn, schema, refusal)


def _require_tenant(conn: Any, schema: str | None, refusal: str) -> None:
    name = schema or postgres.current_schema(conn)
    if not is_tenant_schema(name):
        raise ImproperlyConfigured(
            f"{refusal}: source.schema does not match the schema {name!r}; enqueue in a tenant's schema, "
            'or set OUTBOX["CONFIG"]["source"]["schema"] to a pattern that matches it'
        )
    # The router of django-tenants decides by the current schema.
    if schema is None and not has_outbox(conn) and not is_store_schema(conn, name):
        raise ImproperlyConfigured(
            f"{refusal}: a router keeps the outbox out of the schema {name!r}; select a tenant first, "
            "as with schema_context(NAME) in django-tenants"
        )


def sqlite_path(name: Any) -> Path | None:
    """Returns the file that a NAME refers to, or `None` for a database in memory."""
    name = os.fspath(name)
    if name == ":memory:" or "mode=memory" in name:
        return None
    return Path(unquote(urlsplit(name).path) if name.startswith("file:") else name).absolute()


def _default_source() -> Any:
    """Returns the database that a project with a store, but without `source.url`, reads."""
    if not config.has_url("store"):
        return None
    for alias in [DEFAULT_DB_ALIAS, *connections]:
        if is_source(conn := connections[alias]) and has_outbox(conn) and not is_mirror(conn):
            return conn
    # The router of django-tenants allows an app either in the public schema or in those of the tenants.
    default = connections[DEFAULT_DB_ALIAS]
    return default if default.vendor == "postgresql" and is_source(default) else None


def _is_named_store(conn: Any) -> bool:
    return _names(conn, config.store_url() or "")


def _is_named_source(conn: Any) -> bool:
    """A PostgreSQL database can have the store in one schema, and sources in others."""
    if (url := config.source_url()) is not None:
        return "*" not in _name_in(url) and _names(conn, url)
    return config.source_schema() is not None and conn.alias == DEFAULT_DB_ALIAS


def _names(conn: Any, url: str) -> bool:
    if _matching_name(conn, url) is None:
        return False
    return conn.vendor != "postgresql" or not postgres.is_elsewhere(conn, url)


def _matching_name(conn: Any, url: str) -> str | None:
    """Returns the name of the database or its file, if the URL or pattern matches it."""
    location, file, pattern = _location(conn), config.sqlite_file(url), _name_in(url)
    if isinstance(location, Path) and file:
        if os.path.realpath(location) == os.path.realpath(file):
            return file.name
        if os.path.realpath(location.parent) != os.path.realpath(file.parent):
            return None
        name = location.name
    elif isinstance(location, str) and url.startswith(_SCHEMES[conn.vendor]):
        name = location
        # A service file or a variable can have the name instead.
        if conn.vendor == "postgresql" and "*" not in pattern and not (name and pattern):
            return name or pattern
    else:
        return None
    return name if _matches(pattern, name) else None


def _matches(pattern: str, name: str) -> bool:
    prefix, star, suffix = pattern.partition("*")
    return name.startswith(prefix) and name[len(prefix) :].endswith(suffix) if star else name == prefix


def _name_in(url: str) -> str:
    if file := config.sqlite_file(url):
        return file.name
    address, _, query = url.partition("://")[2].partition("?")
    return parse_qs(query).get("dbname", [unquote(address.partition("/")[2])])[-1]


def _location(conn: Any) -> str | Path | None:
    """Returns the name of a database on a server, or the path of a SQLite file."""
    name = _original_name(conn)
    if conn.vendor == "sqlite":
        return sqlite_path(name)
    if conn.vendor == "postgresql":
        return str(name or "")
    return mysql.database_name(conn, name) if conn.vendor == "mysql" else None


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
