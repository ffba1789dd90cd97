"""A SQL statement in a form that does not depend on the database or the driver."""

import functools
import itertools
import re
from dataclasses import dataclass
from typing import Literal

from . import _validate as validate

type Parameters = list[str | bytes | None]
type Dialect = Literal["postgresql", "sqlite"]
# How a driver writes its placeholders.
type Style = Literal["?", "%s", ":name", "$1"]

SQLITE_NOW = "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)"


@dataclass(frozen=True)
class Statement:
    """The SQL has `?` for each parameter and `{target}` for the quoted name of the table or function."""

    target: str
    postgresql: tuple[str, Parameters]
    sqlite: tuple[str, Parameters]
    # If set, the statement needs a transaction, and this is the error for a connection without one.
    autocommit_error: str | None = None
    # The SQL has `{schema}` before the names of other objects that are in this schema. `{database}` is the
    # same, but defaults to SQLite's `main`, so that a temporary table cannot hide the object.
    schema: str | None = None

    def render(self, dialect: str, style: Style) -> tuple[str, Parameters]:
        sql, parameters = self.postgresql if supported_dialect(dialect) == "postgresql" else self.sqlite
        return _render(sql, style, self.target, self.schema), parameters


@functools.lru_cache
def _render(sql: str, style: Style, target: str, schema: str | None) -> str:
    numbers = itertools.count()
    # Drivers also look for placeholders inside quoted names.
    prefix = "" if schema is None else f"{_quoted(schema)}."
    names = {"target": target, "schema": prefix, "database": prefix or "main."}
    if style == "%s":
        sql = sql.replace("%", "%%").replace("?", "%s")
        names = {marker: name.replace("%", "%%") for marker, name in names.items()}
    elif style == ":name":
        sql = re.sub(r"\?", lambda _: f":p{next(numbers)}", sql)
        names = {marker: name.replace(":", r"\:") for marker, name in names.items()}
    elif style == "$1":
        sql = re.sub(r"\?", lambda _: f"${next(numbers) + 1}", sql)
    return re.sub(r"\{(target|schema|database)\}", lambda match: names[match[1]], sql)


def supported_dialect(name: str) -> Dialect:
    if name not in ("postgresql", "sqlite"):
        raise TypeError(f"conn: {name} is not supported; connect to PostgreSQL or SQLite")
    return "postgresql" if name == "postgresql" else "sqlite"


def qualified(schema: str | None, name: str) -> str:
    names = [name] if schema is None else [validate.text("schema", schema, 63), name]
    return ".".join(map(_quoted, names))


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
