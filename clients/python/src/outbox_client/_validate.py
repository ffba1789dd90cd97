"""Checks arguments before any SQL is sent, so that an error leaves the caller's transaction usable."""

import math
import re
from collections.abc import Collection, Iterable, Mapping
from datetime import datetime, timedelta
from uuid import UUID

DAY = 24 * 60 * 60
MAX_HEADERS = 64
MAX_HEADER_VALUE_BYTES = 4096

# This header is part of a job's payload, so it has its own limit. A source reads at most 2 MiB of headers.
UNSET_HEADER = "x-outbox-unset"
MAX_UNSET_HEADER_BYTES = 1 << 20

_HEADER_NAME = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")


def limit(field: str, actual: int, maximum: int, unit: str = "bytes") -> None:
    if actual > maximum:
        raise ValueError(f"{field}: {actual} {unit}, at most {maximum} are allowed")


def known_options(given: Iterable[str], known: Collection[str]) -> None:
    for name in given:
        if name not in known:
            raise TypeError(f"{name}: is not an option; use one of {', '.join(sorted(known))}")


def text(field: str, value: object, max_bytes: int, *, empty: bool = False, lines: bool = False) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{field}: must be a str, not {type(value).__name__}")
    try:
        encoded = value.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{field}: must not contain an unpaired surrogate") from None
    limit(field, len(encoded), max_bytes)
    if not value and not empty:
        raise ValueError(f"{field}: must not be empty")
    if "\0" in value or (not lines and ("\r" in value or "\n" in value)):
        raise ValueError(f"{field}: must not contain {'NUL' if lines else 'NUL, CR or LF'}")
    # Returns a plain str, because drivers and f-strings may use the name of a str enum instead of its value.
    return encoded.decode()


def optional_text(field: str, value: object, max_bytes: int) -> str | None:
    return None if value is None else text(field, value, max_bytes)


def identifier(field: str, value: object, max_bytes: int) -> str:
    if isinstance(value, int) and not isinstance(value, bool):
        value = str(int(value))
    elif isinstance(value, UUID):
        value = str(value)
    elif not isinstance(value, str):
        raise TypeError(f"{field}: must be a str, an int or a UUID, not {type(value).__name__}")
    return text(field, value, max_bytes)


def job_id(value: object) -> str:
    if not isinstance(value, str | UUID):
        raise TypeError(f"job_id: must be a str or a UUID, not {type(value).__name__}")
    try:
        return str(UUID(str(value)))
    except ValueError:
        raise ValueError("job_id: is not a UUID; pass the id that enqueue returned") from None


def integer(field: str, value: object, minimum: int, maximum: int) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{field}: must be an int, not {type(value).__name__}")
    if not minimum <= value <= maximum:
        raise ValueError(f"{field}: is {value}, must be from {minimum} to {maximum}")
    return int(value)


def seconds(field: str, value: object, minimum: float, maximum: float) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise TypeError(f"{field}: must be a number of seconds or a timedelta, not {type(value).__name__}")
    if not minimum <= value <= maximum:
        allowed = f"from {minimum} to" if math.isfinite(minimum) else "at most"
        raise ValueError(f"{field}: is {value}, must be {allowed} {maximum} seconds")
    return float(value)


def timestamp(field: str, value: object) -> float:
    """Returns the seconds since the Unix epoch."""
    if not isinstance(value, datetime):
        raise TypeError(f"{field}: must be a datetime, not {type(value).__name__}")
    if value.utcoffset() is None:
        raise ValueError(f"{field}: has no time zone; set its tzinfo, as datetime.now(timezone.utc) does")
    return value.timestamp()


def headers(value: object) -> dict[str, str]:
    if not isinstance(value, Mapping):
        raise TypeError(f"headers: must be a mapping, not {type(value).__name__}")
    limit("headers", len(value), MAX_HEADERS, "headers")
    return {_header_name(name): _header_value(name, item) for name, item in value.items()}


def _header_value(name: str, value: object) -> str:
    max_bytes = MAX_UNSET_HEADER_BYTES if name == UNSET_HEADER else MAX_HEADER_VALUE_BYTES
    return text("header value", value, max_bytes, empty=True)


def _header_name(value: object) -> str:
    name = text("header name", value, 255)
    if not _HEADER_NAME.fullmatch(name):
        raise ValueError(f"header name: {name!r} must consist of ASCII letters, digits and !#$%&'*+-.^_`|~")
    if name.lower().startswith("outbox-"):
        raise ValueError(f"header name: {name!r}: the prefix outbox- is reserved for the relay")
    return name
