"""Finds the outbox in one of Django's databases, and describes that database to the engine."""

import json
import os
import re
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError, connections

from .._claimed import log
from ..migrations import migrate
from . import _config as config
from . import _mysql as mysql
from ._sources import every_database, has_outbox, is_covered, is_mirror, is_source, sqlite_path

# The list must fit into an environment variable, which can have 128 kB.
_MAX_WRITERS_BYTES = 64 * 1024

_PARAMETERS = ["options", "sslmode", "sslrootcert", "sslcert", "sslkey", "channel_binding"]
# The engine refuses to start if it cannot meet these demands. Leaving them out would weaken its connection.
_PARAMETERS += ["gssencmode", "require_auth", "requirepeer", "sslcrl", "sslcrldir"]
# libpq uses these files in ~/.postgresql without being told to.
_DEFAULT_FILES = {"sslrootcert": "root.crt", "sslcert": "postgresql.crt", "sslkey": "postgresql.key"}

_FIND_SCHEMA = """SELECT coalesce((
    SELECT nspname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE c.oid = to_regclass('outbox_tasks')), current_schema())"""


def apply_migrations(apps: object, schema_editor: Any) -> None:
    create_tables(schema_editor.connection)


def create_tables(conn: Any) -> None:
    if has_outbox(conn):
        migrate(conn, schema=find_schema(conn), source=is_source(conn))


def require_not_a_store(conn: Any) -> None:
    """Refuses a SQLite file that was migrated before the settings made it a source."""
    is_sqlite_source = conn.vendor == "sqlite" and is_source(conn)
    if is_sqlite_source and "_outbox_migrations" in conn.introspection.table_names():
        raise ImproperlyConfigured(
            f"cannot use the database {conn.alias!r} as a source: it was migrated as a store; remove the "
            'store and source from OUTBOX["CONFIG"], or for a development database, delete the file '
            "and run manage.py migrate"
        )


def find_schema(conn: Any) -> str | None:
    """Returns the schema in which the connection finds the outbox tables, or else would create them."""
    if conn.vendor != "postgresql":
        return None
    with conn.cursor() as cursor:
        cursor.execute(_FIND_SCHEMA)
        schema: str | None = cursor.fetchone()[0]
    if schema is None:
        raise ImproperlyConfigured(
            f"no schema in the search_path of the database {conn.alias!r} exists; create the schema first"
        )
    return schema


def engine_database(alias: str) -> tuple[str | Path, str | None]:
    """Returns the database's path or URL and its schema, as a new connection finds them."""
    with closing(connections.create_connection(alias)) as conn:
        if conn.vendor == "postgresql" and has_outbox(conn):
            return _postgres_url(conn), find_schema(conn)
        if config.has_url("store") and (url := config.source_url()):
            return config.sqlite_file(url) or url, None
        require_not_a_store(conn)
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
            elif conn.vendor == "mysql":
                servers.setdefault(mysql.server_settings(conn), conn)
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
            return mysql.mysql_url(conn)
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


def _postgres_url(conn: Any) -> str:
    """Reads an open connection, for which libpq has resolved service files, password files and defaults."""
    conn.ensure_connection()
    info = conn.connection.info
    resolved = info.get_parameters() if hasattr(info, "get_parameters") else info.dsn_parameters
    parameters = {name: resolved.get(name) for name in _PARAMETERS}
    for name, default in _DEFAULT_FILES.items():
        path = os.path.expanduser(f"~/.postgresql/{default}")
        if not parameters[name] and os.path.isfile(path):
            parameters[name] = path
    options = [parameters["options"]]
    if role := conn.settings_dict["OPTIONS"].get("assume_role"):
        options.append("-c role=" + re.sub(r"([\\\s])", r"\\\1", role))
    if "default_transaction_isolation" in (parameters["options"] or ""):
        options.append(r"-c default_transaction_isolation=read\ committed")
    # psycopg puts the result of its own lookup in `resolved`, but that address must not outlive a failover.
    address = conn.settings_dict["OPTIONS"].get("hostaddr", "")
    parameters |= {
        "options": " ".join(filter(None, options)),
        "host": info.host,
        "hostaddr": "," not in address and address,
        "port": info.port,
        "dbname": info.dbname,
        "user": info.user,
        "password": info.password,
    }
    return "postgres:///?" + urlencode({k: v for k, v in parameters.items() if v}, quote_via=quote)
