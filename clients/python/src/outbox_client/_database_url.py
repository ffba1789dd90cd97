"""Converts the ways in which applications name their database to the relay's `store.url`."""

import os
import re
from urllib.parse import quote, unquote

# Errors omit the value, which may contain a password.
_EXPECTED = "pass a URL like postgresql://USER:PASSWORD@HOST/DATABASE, or the path of a SQLite file"


def engine_url(database: object) -> str:
    if render := getattr(database, "render_as_string", None):  # SQLAlchemy's URL
        database = render(hide_password=False)
    if isinstance(database, os.PathLike):
        return _sqlite_url(os.fsdecode(database))
    if not isinstance(database, str):
        raise TypeError(f"database: must be a str or a path, not {type(database).__name__}; {_EXPECTED}")
    match = re.fullmatch(r"([a-z][a-z0-9]+)(\+\w+)?:(.*)", database.strip(), re.DOTALL | re.IGNORECASE)
    scheme, driver, rest = (match[1].lower(), match[2], match[3]) if match else ("", None, "")
    if scheme in ("postgres", "postgresql") and rest.startswith("//"):
        return "postgres:" + rest
    if scheme == "sqlite":
        return _sqlite_url(_sqlite_path(rest, is_sqlalchemy=bool(driver)))
    if match or re.search(r"://|:.*@|^\s*\w+\s*=", database):
        raise ValueError(f"database: is not a PostgreSQL or SQLite URL; {_EXPECTED}")
    return _sqlite_url(database)


def _sqlite_path(rest: str, *, is_sqlalchemy: bool) -> str:
    path, _, query = rest.removeprefix("//").partition("?")
    path = ":memory:" if "mode=memory" in query else unquote(path)
    if not path.startswith("/"):
        return path
    # With three slashes, the path is relative for SQLAlchemy and dj-database-url, but absolute for outbox.
    relative = path[1:]
    if is_sqlalchemy or relative.startswith("/") or relative in ("", ":memory:"):
        return relative
    if not os.path.exists(path):
        # A new file hardly belongs in the root directory, or in a directory that does not exist.
        directory = os.path.dirname(os.path.normpath(path))
        return (
            relative if os.path.exists(relative) or directory == "/" or not os.path.isdir(directory) else path
        )
    if os.path.exists(relative) and not os.path.samefile(path, relative):
        raise ValueError(f"database: could mean {path!r} or {relative!r}; pass the path instead of a URL")
    return path


def _sqlite_url(path: str) -> str:
    if path in ("", ":memory:"):
        raise ValueError(f"database: must not be empty or in memory; {_EXPECTED}")
    return "sqlite://" + quote(os.fsencode(os.path.abspath(os.path.expanduser(path))))
