"""The command `python -m outbox_client`."""

import argparse
import importlib
import logging
import sys
from collections.abc import Mapping
from typing import Any

from ._api import WorkerError
from ._app import Outbox
from ._group import WorkerGroup
from ._reload import run_with_reload

# The worker itself is invalid, so restarting it does not help.
_USAGE_ERROR = 2


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m outbox_client")
    worker = parser.add_subparsers(required=True, metavar="COMMAND").add_parser(
        "worker", help="run an application's jobs and schedules", allow_abbrev=False
    )
    worker.add_argument("app", metavar="MODULE:NAME", help="the Outbox object, such as shop.jobs:app")
    worker.add_argument("--reload", action="store_true", help="restart when a Python file changes")
    add_worker_arguments(worker)
    arguments = parser.parse_args()
    if arguments.reload:
        configure_logging()
        return run_with_reload([sys.executable, *(each for each in sys.orig_argv[1:] if each != "--reload")])
    app = _import_app(arguments.app, worker)
    # This comes after the import, because the application may configure logging itself.
    configure_logging()
    try:
        group = create_worker(app, vars(arguments))
    except (TypeError, ValueError) as error:
        worker.exit(_USAGE_ERROR, f"{worker.prog}: error: {error}\n")
    try:
        group.run()
    except WorkerError:
        return 1  # The worker has logged the error.
    return 0


def add_worker_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--queue",
        action="append",
        dest="queues",
        metavar="NAME",
        help="run only this queue; you can repeat the option (default: all queues)",
    )
    parser.add_argument(
        "--concurrency", type=int, default=1, metavar="N", help="jobs at once in each queue (default: 1)"
    )
    parser.add_argument(
        "--grace",
        type=float,
        default=10,
        metavar="SECONDS",
        help="how long jobs may continue after a shutdown begins (default: 10)",
    )
    parser.add_argument("--once", action="store_true", help="exit when no job is running or ready to run")
    parser.add_argument(
        "--metrics",
        metavar="ADDRESS",
        help="serve /metrics, /livez and /readyz on this address, such as 127.0.0.1:9467",
    )


def create_worker(app: Outbox, arguments: Mapping[str, Any]) -> WorkerGroup:
    """Takes the values of the options that `add_worker_arguments` has added."""
    return app._worker(
        **{name: arguments[name] for name in ("queues", "concurrency", "grace", "once", "metrics")}
    )


def configure_logging() -> None:
    """Makes the worker's INFO lines visible, but keeps the handlers and levels of the application."""
    log = logging.getLogger("outbox_client")
    if not log.hasHandlers():
        logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    if log.level == logging.NOTSET and log.getEffectiveLevel() > logging.INFO:
        log.setLevel(logging.INFO)


def _import_app(reference: str, parser: argparse.ArgumentParser) -> Outbox:
    module_name, _, name = reference.partition(":")
    if not name.isidentifier() or not all(part.isidentifier() for part in module_name.split(".")):
        parser.error(
            f"{reference!r} is not MODULE:NAME; for the variable app in shop/jobs.py, pass shop.jobs:app"
        )
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        # If one of the application's own imports has failed, its traceback is more useful.
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        parser.error(f"cannot find the module {module_name}; run the command in your project's directory")
    app = getattr(module, name, None)
    if not isinstance(app, Outbox):
        parser.error(f"{reference} is not an Outbox; pass the name of the variable that holds Outbox(...)")
    return app
