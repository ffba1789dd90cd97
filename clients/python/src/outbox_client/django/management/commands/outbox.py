import json
import os
import shlex
import shutil
import subprocess
import sys
from argparse import REMAINDER, ArgumentParser
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.db import DEFAULT_DB_ALIAS, OperationalError

from ...._api import WorkerError
from ...._engine_binary import find_binary
from ...._engine_options import EngineOptions
from ..._config import engine_config, option
from ..._database import engine_database, writers
from .._base import add_database_argument, require_outbox


class Command(BaseCommand):
    help = "Runs a command of the outbox binary, such as status or console, on the project's database."
    # An operator needs these commands even if the project is broken.
    requires_system_checks = ()
    _owns_process = False

    def add_arguments(self, parser: ArgumentParser) -> None:
        add_database_argument(parser)
        parser.add_argument("--version", action="store_true", help="show the version of the outbox binary")
        parser.add_argument("args", nargs=REMAINDER, help="the command and its options; `help` lists them")

    def create_parser(self, prog_name: str, subcommand: str, **options: Any) -> Any:
        # This lets --version replace Django's option.
        return super().create_parser(prog_name, subcommand, conflict_handler="resolve", **options)

    def run_from_argv(self, argv: list[str]) -> None:
        self._owns_process = True
        super().run_from_argv(argv)

    def handle(self, *args: str, database: str, version: bool, **flags: Any) -> None:
        environment = dict(os.environ)
        try:
            if version:
                args = ("--version",)
            else:
                require_outbox(database)
                engine = EngineOptions(*engine_database(database), engine_config(), option("ENGINE"))
                # Other users can read a process's arguments, but not its environment.
                environment |= _configuration(engine.config())
                if (urls := writers()) is not None:
                    environment["_OUTBOX_WRITERS"] = json.dumps(urls)
                environment["_OUTBOX_PROGRAM"] = self._program(database, flags)
            command = [find_binary(option("ENGINE")), *args]
        except (ImproperlyConfigured, OperationalError, TypeError, ValueError, WorkerError) as error:
            raise CommandError(error) from None
        if self._owns_process:
            # Signals, the terminal and the exit code then belong to the binary.
            os.execve(command[0], command, environment)
        if code := subprocess.call(command, env=environment):
            raise CommandError(f"outbox exited with code {code}", returncode=code)

    def _program(self, database: str, flags: dict[str, Any]) -> str:
        """Returns the words with which the binary starts the commands that it suggests."""
        python = Path(sys.executable).name
        words = [python if shutil.which(python) == sys.executable else sys.executable]
        script = sys.argv[0] if self._owns_process else "manage.py"
        words += ["-m", "django"] if script.endswith("/django/__main__.py") else [script]
        words += [
            "outbox",
            *(f"--{name}={flags[name]}" for name in ("settings", "pythonpath") if flags[name]),
        ]
        return shlex.join(words if database == DEFAULT_DB_ALIAS else [*words, f"--database={database}"])


def _configuration(config: dict[str, Any]) -> dict[str, str]:
    """Separate variables let the databases override an outbox.toml, but cannot spell the names of queues."""
    variables = dict(_variables("OUTBOX_STORE", config.pop("store")))
    variables |= _variables("OUTBOX_SOURCE", config.pop("source", {}))
    # A running worker has the console's address.
    config.pop("console", None)
    queues = config.get("queues")
    for queue in queues.values() if isinstance(queues, dict) else ():
        # The worker infers this from its jobs, which this command does not import.
        if isinstance(queue, dict) and not queue.keys() & {"sink", "fan_out"}:
            queue.setdefault("workers", True)
    return variables | ({"OUTBOX_CLIENT_CONFIG": json.dumps(config)} if config else {})


def _variables(name: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _variables(f"{name}__{key.upper()}", item)
    else:
        yield name, value if isinstance(value, str) else json.dumps(value)
