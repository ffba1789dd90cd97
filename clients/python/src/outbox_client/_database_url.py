"""Converts the ways in which applications name their database to the relay's URLs."""

import os
import re
from urllib.parse import parse_qsl, quote, unquote, urlencode

from ._statement import quoted

# Errors omit the value, which may contain a password.
_EXPECTED = (
    "pass a URL like postgresql://USER:PASSWORD@HOST/DATABASE or mysql://USER:PASSWORD@HOST/DATABASE, "
    "or the path of a SQLite file"
)

# From the weakest to the strongest.
_MYSQL_SSL_MODES = ["disabled", "preferred", "required", "verify_ca", "verify_identity"]
# The mode for a true and for a false value. SQLAlchemy and PyMySQL turn TLS on for a false one too.
_MYSQL_SSL_FLAGS = {
    "ssl": ("required", "preferred"),
    "ssl_disabled": ("disabled", "preferred"),
    "ssl_verify_cert": ("verify_ca", "required"),
    "ssl_verify_identity": ("verify_identity", "required"),
    "ssl_check_hostname": ("verify_identity", "required"),
}
_BOOLEANS = dict.fromkeys(["true", "yes", "on", "1"], True) | dict.fromkeys(
    ["false", "no", "off", "0"], False
)
# The relay would ignore these, and connect to another database or with less protection than the driver.
_MYSQL_UNSUPPORTED = {"host", "port", "db", "database", "user", "password", "passwd"}
_MYSQL_UNSUPPORTED |= {"read_default_file", "read_default_group", "option_files", "default_file"}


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
    if scheme in ("mysql", "mariadb") and rest.startswith("//"):
        return _mysql_url(rest.removeprefix("//"))
    if scheme == "sqlite":
        return _sqlite_url(_sqlite_path(rest, is_sqlalchemy=bool(driver)))
    if match or re.search(r"://|:.*@|^\s*\w+\s*=", database):
        raise ValueError(f"database: is not a PostgreSQL, MySQL or SQLite URL; {_EXPECTED}")
    return _sqlite_url(database)


def with_search_path(url: str, schema: str) -> str:
    """The engine combines this parameter with any `options` that the PostgreSQL URL already has."""
    option = "-c search_path=" + re.sub(r"[\\\s]", r"\\\g<0>", quoted(schema, "postgresql"))
    return f"{url}{'&' if '?' in url else '?'}options={quote(option, safe='')}"


def _mysql_url(rest: str) -> str:
    """Passes unknown parameters on. The relay refuses those that concern TLS, and warns about the others."""
    location, _, query = rest.partition("?")
    user, at, address = location.rpartition("@")
    host, slash, name = address.partition("/")
    parameters, modes = {}, []
    if unquote(host).startswith("/"):  # dj-database-url names a socket like this.
        host, parameters["socket"] = "", unquote(host)
    for key, value in parse_qsl(query):
        if key in _MYSQL_UNSUPPORTED:
            raise ValueError(
                f"database: the engine cannot use the parameter {key}; write the URL as "
                "mysql://USER:PASSWORD@HOST:PORT/DATABASE, "
                "with any of socket, ssl-mode, ssl-ca, ssl-cert and ssl-key"
            )
        if key in _MYSQL_SSL_FLAGS and value.lower() in _BOOLEANS:
            modes.append(_MYSQL_SSL_FLAGS[key][not _BOOLEANS[value.lower()]])
        elif re.fullmatch(r"(?i)ssl[-_]?mode", key) and value.lower() in _MYSQL_SSL_MODES:
            modes.append(value.lower())
        elif key not in ("charset", "collation", "use_unicode", "binary_prefix"):
            parameters["socket" if key == "unix_socket" else key] = value
    if modes:
        parameters = {"ssl-mode": max(modes, key=_MYSQL_SSL_MODES.index), **parameters}
    query = f"?{urlencode(parameters, safe='/', quote_via=quote)}" if parameters else ""
    return f"mysql://{user}{at}{host or 'localhost'}{slash}{name}{query}"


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
