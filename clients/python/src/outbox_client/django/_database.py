"""Finds the outbox in one of Django's databases, and describes that database to the engine."""

import json
from contextlib import closing
from pathlib import Path
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError, connections

from .._claimed import log
from .._session import BlockingSession, run_blocking
from .._sources import has_table
from ..migrations import migrate
from . import _config as config
from . import _mysql as mysql
from . import _postgres as postgres
from ._sources import (
    every_database,
    has_outbox,
    has_tenant_schemas,
    is_covered,
    is_mirror,
    is_source,
    is_store_schema,
    is_tenant_schema,
    sqlite_path,
)

# The list must fit into an environment variable, which can have 128 kB.
_MAX_WRITERS_BYTES = 64 * 1024


def apply_migrations(apps: object, schema_editor: Any) -> None:
    create_tables(schema_editor.connection)


def create_tables(conn: Any) -> None:
    if has_outbox(conn):
        migrate(conn, schema=_schema(conn), source=is_source(conn))


def require_not_a_store(conn: Any) -> None:
    """Refuses a file or schema that was migrated before the settings made it a source."""
    if conn.vendor == "mysql" or not is_source(conn):
        return
    own = _schema(conn)
    stores = [own] if run_blocking(has_table(BlockingSession(conn), "outbox_queues", own)) else []
    if has_tenant_schemas(conn):
        # The engine would skip a tenant that still enqueues into a store of its own.
        stores += [schema for schema in postgres.migrated_stores(conn) if is_tenant_schema(schema)]
        stores = [schema for schema in stores if not is_store_schema(conn, schema)]
    if stores:
        place = "it" if stores[0] is None else f"its schema {stores[0]!r}"
        raise ImproperlyConfigured(
            f"cannot use the database {conn.alias!r} as a source: {place} was migrated as a store; remove "
            'the store and source from OUTBOX["CONFIG"], or for development, start with an empty database'
        )


def _schema(conn: Any) -> str | None:
    """Each tenant gets tables of its own, even if its search path has others."""
    if conn.vendor != "postgresql":
        return None
    return postgres.current_schema(conn) if has_tenant_schemas(conn) else postgres.find_schema(conn)


def engine_database(alias: str) -> tuple[str | Path, str | None]:
    """Returns the database's path or URL and its schema, as a new connection finds them."""
    if config.has_url("store") and (url := config.source_url()):
        return config.sqlite_file(url) or url, None
    with closing(connections.create_connection(alias)) as conn:
        require_not_a_store(conn)
        if conn.vendor == "postgresql":
            return postgres.postgres_url(conn), None if has_tenant_schemas(conn) else _schema(conn)
        return _sqlite_path(conn) if conn.vendor == "sqlite" else mysql.mysql_url(conn), None


def writers() -> dict[str, str] | None:
    """Returns the URLs of the sources that the engine must find covered, or `None` without a source.

    Among the databases whose names match, one shows whether their server is the source's.
    """
    if not config.has_source():
        return None
    unmatched = []
    servers: dict[object, Any] = {}
    for conn in every_database():
        if is_source(conn) and has_outbox(conn) and not is_mirror(conn):
            if not is_covered(conn):
                unmatched.append(conn)
            elif conn.vendor != "sqlite":
                engine = mysql if conn.vendor == "mysql" else postgres
                servers.setdefault(engine.server_settings(conn), conn)
    urls, size = {}, 0
    # An enqueue refuses an unmatched name by itself, so the limit cuts off those.
    for conn in [*servers.values(), *unmatched]:
        if url := _writer_url(conn):
            if (size := size + len(json.dumps({conn.alias: url}))) > _MAX_WRITERS_BYTES:
                break
            urls[conn.alias] = url
    return urls


def _writer_url(conn: Any) -> str | None:
    if conn.vendor == "sqlite":
        path = sqlite_path(conn.settings_dict["NAME"])
        return None if path is None else config.sqlite_url(path)
    try:
        with closing(conn):
            return mysql.mysql_url(conn) if conn.vendor == "mysql" else postgres.writer_url(conn)
    except (DatabaseError, ImproperlyConfigured) as error:
        cause = str(error).partition(";")[0]
        log.warning("cannot check that the source covers a database: database=%r cause=%r", conn.alias, cause)
        return None


def _sqlite_path(conn: Any) -> Path:
    if (path := sqlite_path(conn.settings_dict["NAME"])) is None:
        raise ImproperlyConfigured(
            f"a worker cannot open the in-memory database {conn.alias!r}; set its NAME to a file, "
            "or run the jobs with outbox_client.testing.drain"
        )
    return path
