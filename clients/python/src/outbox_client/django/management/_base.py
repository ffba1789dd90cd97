"""What the management commands share."""

from argparse import ArgumentParser

from django.core.management.base import CommandError
from django.db import DEFAULT_DB_ALIAS, connections

from .._database import has_outbox


def add_database_argument(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--database",
        default=DEFAULT_DB_ALIAS,
        choices=tuple(connections),
        help="the database that holds the jobs (default: default)",
    )


def require_outbox(alias: str) -> None:
    if not has_outbox(connections[alias]):
        raise CommandError(
            f"the database {alias!r} has no outbox, because it is not PostgreSQL or SQLite, or a router "
            "does not allow outbox_client's migrations; choose another with --database"
        )
