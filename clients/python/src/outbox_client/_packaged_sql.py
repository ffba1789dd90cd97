"""Loads the migration scripts. build_backend.py runs this file by itself, so it has no relative imports."""

import json
import re
from pathlib import Path

# A script in parts, each with the version of the migration that it holds, or 0.
type Script = list[tuple[int, str]]

BUNDLE = Path(__file__).with_name("packaged_sql.json")


def load() -> dict[str, Script]:
    """Returns the script of each database. A checkout has no bundle, so its SQL files are read instead."""
    if BUNDLE.exists():
        scripts: dict[str, Script] = json.loads(BUNDLE.read_bytes())
        return scripts
    root = Path(__file__).resolve().parents[4]
    names = ("postgres", "sqlite", "mysql", "sqlite-source", "postgres-source")
    return {name: _expand(root, name) for name in names}


def _expand(root: Path, dialect: str) -> Script:
    def include(match: re.Match[str]) -> str:
        # If nothing matches, reading the pattern as a path reports the missing file.
        paths = sorted(root.glob(match[1]), key=lambda path: path.name) or [root / match[1]]
        return "".join(path.read_text("utf-8") for path in paths)

    script = []
    for line in (root / f"clients/migrations/{dialect}.sql").read_text("utf-8").splitlines(keepends=True):
        version = re.search(r"\((\d+), '", line)
        script.append((int(version[1]) if version else 0, re.sub(r"\{include (.+?)\}", include, line)))
    return script
