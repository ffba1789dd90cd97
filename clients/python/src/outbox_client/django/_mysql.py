"""Describes a MySQL or MariaDB alias to the engine, as PyMySQL or mysqlclient would connect to it."""

import configparser
import getpass
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from django.core.exceptions import ImproperlyConfigured

from .._database_url import engine_url

_TLS_FILES = ("ssl_ca", "ssl_cert", "ssl_key")
# The mode that each option demands if it is on.
_TLS_SWITCHES = {
    "ssl": "required",
    "ssl_verify_cert": "verify_ca",
    "ssl_verify_mode": "verify_ca",
    "ssl_verify_identity": "verify_identity",
    "ssl_check_hostname": "verify_identity",
    "ssl_verify_server_cert": "verify_identity",
}
_OFF = ("", "0", "false", "no", "none", "off")
_SYNONYMS = {"db": "database", "passwd": "password", "socket": "unix_socket"}


def database_name(conn: Any, name: str) -> str:
    """Returns the database that the alias uses if its NAME is `name`."""
    options = conn.settings_dict["OPTIONS"]
    explicit = options.get("database") or options.get("db") or name
    return str(explicit or _option_file(conn, options).get("database", ""))


def server_settings(conn: Any) -> tuple[object, ...]:
    """Returns a value that is equal for two aliases only if they connect to the same address."""
    options = _explicit_options(conn)
    return tuple(map(options.get, ("host", "port", "unix_socket", "read_default_file", "read_default_group")))


def mysql_url(conn: Any) -> str:
    options = _options(conn)
    if not options.get("database"):
        raise _cannot_convert(conn, "it has no NAME")
    parameters = _tls_parameters(conn, options)
    host = str(options.get("host", "localhost"))
    if socket := _socket(conn, options, host):
        address, parameters = "localhost", [("socket", socket), *parameters]
    else:
        address = (f"[{host}]" if ":" in host else host) + f":{options.get('port', 3306)}"
    login = quote(options.get("user") or getpass.getuser(), safe="")
    if password := options.get("password"):
        login += ":" + quote(password, safe="")
    url = f"mysql://{login}@{address}/{quote(options['database'], safe='')}"
    return engine_url(f"{url}?{urlencode(parameters)}")


def _is_pymysql(conn: Any) -> bool:
    return bool(conn.Database.__name__ == "pymysql")


def _socket(conn: Any, options: Mapping[str, Any], host: str) -> str | None:
    if _is_pymysql(conn):
        return options.get("unix_socket")
    if host != "localhost" or str(options.get("protocol")).lower() == "tcp":
        return None
    if socket := options.get("unix_socket"):
        return str(socket)
    # For localhost, mysqlclient ignores the port, and uses the socket that its library was built for.
    with conn.cursor() as cursor:
        cursor.execute("SELECT @@socket")
        return str(cursor.fetchone()[0])


def _options(conn: Any) -> dict[str, Any]:
    """Returns the driver's arguments, with the names of PyMySQL."""
    explicit = _explicit_options(conn)
    variables = {"password": "MYSQL_PWD", "port": "MYSQL_TCP_PORT", "unix_socket": "MYSQL_UNIX_PORT"}
    defaults = {name: os.environ[variable] for name, variable in variables.items() if variable in os.environ}
    return ({} if _is_pymysql(conn) else defaults) | _option_file(conn, explicit) | explicit


def _explicit_options(conn: Any) -> dict[str, Any]:
    settings = conn.settings_dict
    options = {
        "unix_socket" if settings["HOST"].startswith("/") else "host": settings["HOST"],
        "port": settings["PORT"],
        "user": settings["USER"],
        "password": settings["PASSWORD"],
        "database": settings["NAME"],
    }
    options |= {_SYNONYMS.get(name, name): value for name, value in settings["OPTIONS"].items()}
    if isinstance(tls := options.get("ssl"), Mapping):
        options |= {f"ssl_{name}": value for name, value in tls.items() if value}
        options["ssl"] = bool(tls) or not _is_pymysql(conn)
    return {name: value for name, value in options.items() if value not in (None, "")}


def _option_file(conn: Any, explicit: Mapping[str, Any]) -> dict[str, str]:
    path, group = explicit.get("read_default_file"), explicit.get("read_default_group", "client")
    if path is None:
        if "read_default_group" in explicit:
            raise _cannot_convert(conn, "it has read_default_group without read_default_file")
        return {}
    parser = configparser.RawConfigParser(allow_no_value=True, strict=False, delimiters="=")
    try:
        lines = [line.strip() for line in Path(path).expanduser().read_text("utf-8").splitlines()]
        if any(line.startswith("!") for line in lines):
            raise _cannot_convert(conn, f"{path} includes other files")
        parser.read_string("\n".join(lines))
    except FileNotFoundError:
        return {}  # The drivers ignore it too.
    except OSError, UnicodeError, configparser.Error:
        # The parser's message would quote a line, which may have the password.
        raise _cannot_convert(conn, f"{path} is not a readable option file") from None
    groups = {group} if _is_pymysql(conn) else {"client", "client-server", "client-mariadb", group}
    options = {}
    for section in filter(groups.__contains__, parser.sections()):
        for key, text in parser.items(section):
            name = key.replace("-", "_").removeprefix("loose_")
            options[_SYNONYMS.get(name, name)] = _file_value(conn, text)
    return {name: value for name, value in options.items() if value}


def _file_value(conn: Any, text: str | None) -> str:
    if text is None:
        return "1"
    if quoted := re.fullmatch(r"""(["'])(.*)\1\s*(#.*)?""", text):
        return quoted[2]
    return text if _is_pymysql(conn) else text.partition("#")[0].strip()


def _tls_parameters(conn: Any, options: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Returns every mode that an option demands, of which `engine_url` selects the strongest."""
    known = {*_TLS_FILES, *_TLS_SWITCHES, "ssl_mode", "ssl_disabled"}
    if unknown := sorted(name for name in options.keys() - known if re.search("ssl|tls", name)):
        raise _cannot_convert(conn, f"the engine does not support its TLS option {unknown[0]}")
    if not isinstance(options.get("ssl", False), int | str):
        raise _cannot_convert(conn, "the engine cannot use an SSLContext")
    mode = str(options.get("ssl_mode", "")).lower()
    if _is_on(options.get("ssl_disabled")) if _is_pymysql(conn) else mode == "disabled":
        return [("ssl-mode", "disabled")]
    modes = [mode, *(demand for name, demand in _TLS_SWITCHES.items() if _is_on(options.get(name)))]
    # The engine raises the mode for these files by itself.
    files = [
        (name.replace("_", "-"), os.path.abspath(options[name])) for name in _TLS_FILES if name in options
    ]
    return [("ssl-mode", each) for each in modes if each not in ("", "disabled")] + files


def _is_on(value: object) -> bool:
    return str(value).lower() not in _OFF


def _cannot_convert(conn: Any, cause: str) -> ImproperlyConfigured:
    return ImproperlyConfigured(
        f"cannot pass the database {conn.alias!r} to the outbox: {cause}; "
        'set OUTBOX["CONFIG"]["source"] = {"url": "mysql://USER:PASSWORD@HOST/DATABASE?ssl-mode=…"}'
    )
