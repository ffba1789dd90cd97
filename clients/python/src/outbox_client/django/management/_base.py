"""What the management commands share."""

from argparse import ArgumentParser

from django.core.management.base import CommandError
from django.db import DEFAULT_DB_ALIAS, connections

from .. import _config as config
from .._sources import has_outbox, is_covered, is_source


def add_database_argument(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--database",
        default=DEFAULT_DB_ALIAS,
        choices=tuple(connections),
        help="the database that holds the jobs (default: default)",
    )


def require_outbox(alias: str) -> None:
    if config.has_url("store") and config.has_url("source"):
        return
    if not has_outbox(conn := connections[alias]) and not (conn.vendor == "postgresql" and is_covered(conn)):
        raise CommandError(
            f"the database {alias!r} has no outbox, because it is not PostgreSQL, MySQL or SQLite, or a "
            "router does not allow outbox_client's migrations; choose another with --database"
        )
    if is_source(conn) and not config.has_url("store"):
        raise CommandError(
            f"the jobs and events of the database {alias!r} need a store, but store.url is not set; "
            + config.ADD_STORE
        )
    if conn.vendor == "postgresql" and config.has_url("store") and not is_source(conn):
        raise CommandError(
            f"store.url names the database {alias!r} itself; remove store.url so that this database is the "
            "store, or set source.schema and store.postgres.schema to keep both in different schemas"
        )
