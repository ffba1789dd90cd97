from django.apps import AppConfig
from django.core import checks
from django.db import connections
from django.db.models.signals import pre_migrate

from .._django_connections import enqueue_checks
from ._checks import check_settings, check_sqlite
from ._database import create_tables, require_not_a_store
from ._sources import APP_LABEL, has_outbox, remember_names, require_reader


class OutboxConfig(AppConfig):
    name = "outbox_client.django"
    label = APP_LABEL
    verbose_name = "Outbox"

    def ready(self) -> None:
        remember_names()
        enqueue_checks.add(require_reader)
        checks.register(check_settings)
        checks.register(check_sqlite)
        pre_migrate.connect(_check_database, sender=self)
        pre_migrate.connect(_create_tables_without_migrations, sender=self)


def _check_database(*, using: str, **_: object) -> None:
    """Django would skip the migrations, because it has recorded them."""
    if has_outbox(conn := connections[using]):
        require_not_a_store(conn)


def _create_tables_without_migrations(*, using: str, **_: object) -> None:
    """A test database can be built from the models alone, as with pytest's --no-migrations."""
    from django.db.migrations.loader import MigrationLoader  # Only `migrate` needs this large module.

    if MigrationLoader.migrations_module(APP_LABEL)[0] is None:
        create_tables(connections[using])
