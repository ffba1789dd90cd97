"""Finds the schema of a PostgreSQL alias, and describes the alias to the engine."""

import os
import re
from typing import Any
from urllib.parse import quote, unquote, urlencode, urlsplit

from django.core.exceptions import ImproperlyConfigured

from .._session import BlockingSession, run_blocking
from .._sources import schema_in_search_path

_PARAMETERS = ["options", "sslmode", "sslrootcert", "sslcert", "sslkey", "channel_binding"]
# The engine refuses to start if it cannot meet these demands. Leaving them out would weaken its connection.
_PARAMETERS += ["gssencmode", "require_auth", "requirepeer", "sslcrl", "sslcrldir"]
# libpq uses these files in ~/.postgresql without being told to.
_DEFAULT_FILES = {"sslrootcert": "root.crt", "sslcert": "postgresql.crt", "sslkey": "postgresql.key"}

# The seconds to wait for an alias that the engine only checks.
_CHECK_CONNECT_TIMEOUT = 3

_SELECT_STORES = """SELECT nspname FROM pg_catalog.pg_namespace AS n
    JOIN pg_catalog.pg_class AS queues ON queues.relnamespace = n.oid AND queues.relname = 'outbox_queues'
    JOIN pg_catalog.pg_class AS log ON log.relnamespace = n.oid AND log.relname = 'django_migrations'"""


def find_schema(conn: Any) -> str:
    """Returns the schema in which the connection finds the outbox tables, or else would create them."""
    return run_blocking(schema_in_search_path(BlockingSession(conn))) or _first_schema(conn)


def current_schema(conn: Any) -> str:
    """Returns the tenant's schema. django-tenants keeps its name on the connection, which saves a query."""
    return getattr(conn, "schema_name", None) or _first_schema(conn)


def migrated_stores(conn: Any) -> list[str]:
    """Returns the schemas that have both a store and Django's record of migrations."""
    with conn.cursor() as cursor:
        cursor.execute(_SELECT_STORES)
        return [name for (name,) in cursor.fetchall()]


def server_settings(conn: Any) -> tuple[object, ...]:
    """Returns a value that is equal for two aliases only if they have the same address and search path."""
    settings = conn.settings_dict
    options = map(settings["OPTIONS"].get, ("host", "hostaddr", "port", "service", "options"))
    return conn.vendor, settings["HOST"], settings["PORT"], *options


def is_elsewhere(conn: Any, url: str) -> bool:
    """Whether the alias and the URL name different hosts or ports."""
    settings, parts = conn.settings_dict, urlsplit(url)
    host, port = settings["HOST"] or os.environ.get("PGHOST"), settings["PORT"] or os.environ.get("PGPORT")
    if not parts.hostname or (not host and "service" in settings["OPTIONS"]):
        return False
    return _address(host, port) != _address(unquote(parts.hostname), parts.port)


def writer_url(conn: Any) -> str:
    """Takes an unopened connection. It creates no pool, because there may be hundreds of aliases."""
    options = {"connect_timeout": _CHECK_CONNECT_TIMEOUT, **conn.settings_dict["OPTIONS"], "pool": False}
    conn.settings_dict = {**conn.settings_dict, "OPTIONS": options}
    return postgres_url(conn)


def postgres_url(conn: Any) -> str:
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


def _address(host: str | None, port: object) -> tuple[str, str]:
    is_local = not host or host.startswith("/") or host in ("127.0.0.1", "::1")
    return "localhost" if is_local else str(host).lower(), str(port or 5432)


def _first_schema(conn: Any) -> str:
    with conn.cursor() as cursor:
        cursor.execute("SELECT current_schema()")
        schema: str | None = cursor.fetchone()[0]
    if schema is None:
        raise ImproperlyConfigured(
            f"no schema in the search_path of the database {conn.alias!r} exists; create the schema first"
        )
    return schema
