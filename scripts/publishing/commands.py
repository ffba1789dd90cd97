"""Runs other programs, and reports their failures."""

import shlex
import subprocess
from pathlib import Path


class ReleaseError(Exception):
    """The scripts print this error without a traceback."""


def run(*command: str | Path, interactive: bool = False) -> str:
    """Returns the output. An interactive command keeps the terminal instead, to ask for a login."""
    result = subprocess.run(command, capture_output=not interactive, text=True, check=False)
    if result.returncode != 0:
        cause = "see its output above" if interactive else result.stderr.strip()
        raise ReleaseError(f"{shlex.join(map(str, command))} failed: {cause}")
    return result.stdout or ""


def look_up(*command: str | Path, missing: list[str]) -> str | None:
    """Returns None if the command fails with one of the messages in `missing`."""
    try:
        return run(*command)
    except ReleaseError as error:
        if any(message in str(error) for message in missing):
            return None
        raise
