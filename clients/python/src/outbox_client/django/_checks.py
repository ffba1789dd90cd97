"""System checks."""

from collections.abc import Mapping

from django.conf import settings
from django.core import checks
from django.db import connections

from ._config import SETTINGS
from ._sources import has_outbox


def check_settings(**_: object) -> list[object]:
    options = getattr(settings, "OUTBOX", {})
    if isinstance(options, Mapping):
        problems = [f"OUTBOX has the unknown key {key!r}." for key in options if key not in SETTINGS]
    else:
        problems = [f"OUTBOX must be a dict, not {type(options).__name__}."]
    hint = f"Its keys are {', '.join(SETTINGS)}."
    return [checks.Error(problem, hint, id="outbox_client.E001") for problem in problems]


def check_sqlite(**_: object) -> list[object]:
    return [
        checks.Warning(
            f"Transactions on the SQLite database {conn.alias!r} can fail with 'database is locked' "
            "while a worker is running.",
            f'Add "transaction_mode": "IMMEDIATE" to DATABASES[{conn.alias!r}]["OPTIONS"].',
            id="outbox_client.W001",
        )
        for conn in connections.all()
        if conn.vendor == "sqlite"
        and has_outbox(conn)
        and str(conn.settings_dict["OPTIONS"].get("transaction_mode")).upper()
        not in ("IMMEDIATE", "EXCLUSIVE")
    ]
