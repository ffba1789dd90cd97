"""A SQL statement in a form that does not depend on the database or the driver."""

import base64
import functools
import itertools
import re
from dataclasses import dataclass
from typing import Literal

from . import _validate as validate

type Parameters = list[str | bytes | None]
type Dialect = Literal["postgresql", "sqlite", "mysql"]
# How a driver writes its placeholders.
type Style = Literal["?", "%s", ":name", "$1"]
# The parts of a qualified name, without quotes.
type Name = tuple[str, ...]

SQLITE_NOW = "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)"
MYSQL_NOW_US = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"

_DIALECTS: dict[str, Dialect] = {
    "postgresql": "postgresql",
    "sqlite": "sqlite",
    "mysql": "mysql",
    "mariadb": "mysql",
}


@dataclass(frozen=True)
class Statement:
    """The SQL has `?` for each parameter and `{target}` for the quoted name of the table or function.

    On MySQL, each parameter is a binary string. It is sent as Base64, which neither the connection's
    character set nor its sql_mode can change.
    """

    target: Name
    postgresql: tuple[str, Parameters] | None = None
    sqlite: tuple[str, Parameters] | None = None
    mysql: tuple[str, Parameters] | None = None
    # If set, the statement needs a transaction, and this is the error for a connection without one.
    autocommit_error: str | None = None
    # The SQL has `{schema}` before the names of other objects that are in this schema. `{database}` is the
    # same, but defaults to SQLite's `main`, so that a temporary table cannot hide the object.
    schema: str | None = None

    @classmethod
    def portable(cls, target: Name, sql: str, parameters: Parameters) -> Statement:
        return cls(target, (sql, parameters), (sql, parameters), (sql, parameters))

    def render(self, dialect: Dialect, style: Style) -> tuple[str, Parameters]:
        variant = {"postgresql": self.postgresql, "sqlite": self.sqlite, "mysql": self.mysql}[dialect]
        assert variant, f"the statement has no SQL for {dialect}"
        sql, parameters = variant
        if dialect == "mysql":
            parameters = [None if value is None else _base64(value) for value in parameters]
        return _render(sql, dialect, style, self.target, self.schema), parameters


@functools.lru_cache
def _render(sql: str, dialect: Dialect, style: Style, target: Name, schema: str | None) -> str:
    numbers = itertools.count()
    # Drivers also look for placeholders inside quoted names.
    prefix = "" if schema is None else f"{quoted(schema, dialect)}."
    name = ".".join(quoted(part, dialect) for part in target)
    names = {"target": name, "schema": prefix, "database": prefix or "main."}
    if dialect == "mysql":
        sql = sql.replace("?", "FROM_BASE64(?)")
    if style == "%s":
        sql = sql.replace("%", "%%").replace("?", "%s")
        names = {marker: name.replace("%", "%%") for marker, name in names.items()}
    elif style == ":name":
        sql = re.sub(r"\?", lambda _: f":p{next(numbers)}", sql)
        names = {marker: name.replace(":", r"\:") for marker, name in names.items()}
    elif style == "$1":
        sql = re.sub(r"\?", lambda _: f"${next(numbers) + 1}", sql)
    return re.sub(r"\{(target|schema|database)\}", lambda match: names[match[1]], sql)


def _base64(value: str | bytes) -> str:
    # FROM_BASE64 ignores the space. MariaDB's mode EMPTY_STRING_IS_NULL would turn an empty string into NULL.
    return base64.b64encode(value.encode() if isinstance(value, str) else value).decode() or " "


def supported_dialect(name: str) -> Dialect:
    if name not in _DIALECTS:
        raise TypeError(f"conn: {name} is not supported; connect to PostgreSQL, SQLite, MySQL or MariaDB")
    return _DIALECTS[name]


def qualified(schema: str | None, name: str) -> Name:
    return (name,) if schema is None else (validate.text("schema", schema, 63), name)


def quoted(name: str, dialect: Dialect) -> str:
    quote = "`" if dialect == "mysql" else '"'
    return quote + name.replace(quote, quote * 2) + quote
