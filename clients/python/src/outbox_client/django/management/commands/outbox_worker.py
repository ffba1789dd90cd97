import itertools
import sys
import threading
import time
from argparse import ArgumentParser
from concurrent import futures
from contextlib import suppress
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError, OperationalError, connections
from django.utils.module_loading import autodiscover_modules, import_string

from ...._api import WorkerError
from ...._app import Connection
from ...._claimed import log
from ...._cli import add_worker_arguments, configure_logging, create_worker
from ...._engine_options import Database
from ...._outage import MAX_OUTAGE
from ...._reload import run_with_reload
from ..._config import engine_config, has_source, has_url, option
from ..._database import engine_database, writers
from ..._outbox import outbox
from .._base import add_database_argument, require_outbox

_CONNECT_INTERVAL = 1.0
_MAX_CONNECT_ATTEMPTS = 60


class Command(BaseCommand):
    help = "Runs the jobs, schedules and tasks of all installed apps."
    # With --reload, an error must not end the process that waits for the fix.
    requires_system_checks = ()

    def add_arguments(self, parser: ArgumentParser) -> None:
        # The reloader removes --reload from the command line, so it must not be abbreviated.
        parser.allow_abbrev = False
        add_worker_arguments(parser)
        parser.add_argument("--reload", action="store_true", help="restart when a Python file changes")
        add_database_argument(parser)

    def handle(self, *, database: str, reload: bool, **options: Any) -> None:
        if reload:
            configure_logging()
            sys.exit(
                run_with_reload([sys.executable, *(arg for arg in sys.orig_argv[1:] if arg != "--reload")])
            )
        # On MySQL, the checks of models would connect to every alias, so one broken tenant would stop all.
        self.check(databases=[])
        outbox._import_jobs()
        task_queues = _task_queues(database)
        configure_logging()
        if not outbox._handlers:
            raise CommandError(
                "there are no jobs; define one with @outbox.job in an installed app's jobs.py, "
                "or deliver only events with manage.py outbox run"
            )
        try:
            connection = _connection(database, options["once"])
            app = outbox._for_worker(settings.SETTINGS_MODULE, connection, task_queues)
            worker = create_worker(app, options)
        except (ImproperlyConfigured, TypeError, ValueError) as error:
            raise CommandError(error) from None
        # Handlers run on other threads, which have their own connections.
        connections.close_all()
        try:
            worker.run()
        except WorkerError as error:
            raise CommandError(f"{error}{_django_fix(str(error), database)}") from None


def _django_fix(error: str, database: str) -> str:
    """The engine's errors have one code for all problems of the configuration."""
    if "does not include it" in error:
        return (
            "; in Django, you can also let a router's allow_migrate keep outbox_client out of that database"
        )
    if "migrate" not in error:
        return ""
    return f"; in Django, run manage.py migrate --database {'ALIAS' if has_url('source') else database}"


def _connection(alias: str, once: bool) -> Connection:
    config, token, engine = engine_config(), option("TOKEN"), option("ENGINE")
    if url := option("URL"):
        if has_source():
            # Enqueue calls and manage.py outbox need these tables, although the shared relay has its own.
            config = {
                name: table for name, table in config.items() if name not in ("store", "source")
            } or None
        return Connection(None, url, token, None, config, engine)
    require_outbox(alias)
    database, schema = _wait_for_database(alias, once)
    return Connection(database, None, token, schema, config, engine, writers())


def _wait_for_database(alias: str, once: bool) -> tuple[Database, str | None]:
    """Returns a function for the URL, which changes with a failover or a new password, and the schema."""
    deadline, cause = time.monotonic() + MAX_OUTAGE, "the server does not respond"
    for attempt in itertools.count(1):
        try:
            database, schema = _engine_database_before(alias, deadline) if once else engine_database(alias)
            break
        except TimeoutError:
            raise CommandError(f"cannot connect to the database {alias!r}: {cause}") from None
        except OperationalError as error:
            cause = str(error)
            # Django's errors do not tell an outage from a wrong password, so the wait has a limit.
            if attempt == _MAX_CONNECT_ATTEMPTS:
                raise CommandError(f"cannot connect to the database {alias!r}: {error}") from None
            if attempt == 1:
                log.warning("cannot connect to the database; retrying: database=%r cause=%r", alias, cause)
            time.sleep(_CONNECT_INTERVAL)

    def current() -> str | Path:
        nonlocal database
        # During an outage, the engine waits for the last known server.
        with suppress(DatabaseError):
            database, _ = engine_database(alias)
        return database

    return current, schema


def _engine_database_before(alias: str, deadline: float) -> tuple[str | Path, str | None]:
    """Connects on another thread, because a driver can wait forever for a server that does not respond."""
    result: futures.Future[tuple[str | Path, str | None]] = futures.Future()

    def connect() -> None:
        try:
            result.set_result(engine_database(alias))
        except Exception as error:
            result.set_exception(error)

    if time.monotonic() < deadline:
        threading.Thread(target=connect, daemon=True).start()
    return result.result(deadline - time.monotonic())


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
