import json
import os
import subprocess
from argparse import REMAINDER, ArgumentParser
from collections.abc import Iterator
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.db import OperationalError

from ...._api import WorkerError
from ...._engine_binary import find_binary
from ...._engine_options import EngineOptions
from ..._database import engine_database
from .._base import add_database_argument, require_outbox


class Command(BaseCommand):
    help = "Runs a command of the outbox binary, such as status or console, on the project's database."
    # An operator needs these commands even if the project is broken.
    requires_system_checks = ()
    _owns_process = False

    def add_arguments(self, parser: ArgumentParser) -> None:
        add_database_argument(parser)
        parser.add_argument("args", nargs=REMAINDER, help="the command and its options; `help` lists them")

    def run_from_argv(self, argv: list[str]) -> None:
        self._owns_process = True
        super().run_from_argv(argv)

    def handle(self, *args: str, database: str, **_: Any) -> None:
        require_outbox(database)
        options = getattr(settings, "OUTBOX", {})
        try:
            engine = EngineOptions(*engine_database(database), options.get("CONFIG"), options.get("ENGINE"))
            command = [find_binary(engine.binary), *args]
        except (ImproperlyConfigured, OperationalError, TypeError, ValueError, WorkerError) as error:
            raise CommandError(error) from None
        # Other users can read a process's arguments, but not its environment.
        environment = os.environ | dict(_variables("OUTBOX_STORE", engine.config()["store"]))
        if self._owns_process:
            # Signals, the terminal and the exit code then belong to the binary.
            os.execve(command[0], command, environment)
        if code := subprocess.call(command, env=environment):
            raise CommandError(f"outbox exited with code {code}", returncode=code)


def _variables(name: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _variables(f"{name}__{key.upper()}", item)
    else:
        yield name, value if isinstance(value, str) else json.dumps(value)
