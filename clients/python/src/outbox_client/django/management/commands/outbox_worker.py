import sys
from argparse import ArgumentParser
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.db import DEFAULT_DB_ALIAS, connections
from django.utils.module_loading import autodiscover_modules, import_string

from ...._api import WorkerError
from ...._app import Connection
from ...._cli import add_worker_arguments, configure_logging
from ...._reload import run_with_reload
from ..._database import engine_database, find_schema, has_outbox
from ..._outbox import outbox


class Command(BaseCommand):
    help = "Runs the jobs, schedules and tasks of all installed apps."
    # With --reload, an error must not end the process that waits for the fix.
    requires_system_checks = ()

    def add_arguments(self, parser: ArgumentParser) -> None:
        # The reloader removes --reload from the command line, so it must not be abbreviated.
        parser.allow_abbrev = False
        add_worker_arguments(parser)
        parser.add_argument("--reload", action="store_true", help="restart when a Python file changes")
        parser.add_argument(
            "--database",
            default=DEFAULT_DB_ALIAS,
            choices=tuple(connections),
            help="the database that holds the jobs (default: default)",
        )

    def handle(self, *, database: str, reload: bool, **options: Any) -> None:
        if reload:
            configure_logging()
            sys.exit(
                run_with_reload([sys.executable, *(arg for arg in sys.orig_argv[1:] if arg != "--reload")])
            )
        self.check()
        autodiscover_modules("jobs")
        task_queues = _task_queues(database)
        configure_logging()
        if not outbox._handlers:
            raise CommandError("there are no jobs; define one with @outbox.job in an installed app's jobs.py")
        try:
            app = outbox._for_worker(settings.SETTINGS_MODULE, _connection(database), task_queues)
            worker = app._worker(options["queues"], options["concurrency"], options["grace"])
        except (ImproperlyConfigured, TypeError, ValueError) as error:
            raise CommandError(error) from None
        # Handlers run on other threads, which have their own connections.
        connections.close_all()
        try:
            worker.run()
        except WorkerError as error:
            fix = (
                f"; in Django, run manage.py migrate --database {database}" if "migrate" in str(error) else ""
            )
            raise CommandError(f"{error}{fix}") from None


def _connection(alias: str) -> Connection:
    conn, options = connections[alias], getattr(settings, "OUTBOX", {})
    if not has_outbox(conn):
        raise CommandError(
            f"the database {alias!r} has no outbox, because it is not PostgreSQL or SQLite, or a router "
            "does not allow outbox_client's migrations; choose another with --database"
        )
    url = options.get("URL")
    return Connection(
        database=None if url else engine_database(conn),
        url=url or None,
        token=options.get("TOKEN"),
        schema=None if url else find_schema(conn),
        config=options.get("CONFIG"),
        engine=options.get("ENGINE"),
    )


def _task_queues(database: str) -> list[str]:
    """Also imports the tasks. It needs the task interface only if the project has configured our backend."""
    queues = []
    for alias, options in getattr(settings, "TASKS", {}).items():
        backend = import_string(options["BACKEND"])
        if hasattr(backend, "_outbox_queues"):
            queues += backend(alias, options)._outbox_queues(database)
    if queues:
        autodiscover_modules("tasks")
    return queues
