"""The JSON form of each scalar type."""

import base64
import math
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from types import NoneType
from typing import Any, NamedTuple
from uuid import UUID


class _Scalar(NamedTuple):
    json_type: type
    encode: Callable[[Any], object]
    decode: Callable[[Any], object]


def _unchanged(value: object) -> object:
    return value


# A subclass comes before its base class: bool before int, and datetime before date.
SCALARS: dict[type, _Scalar] = {
    NoneType: _Scalar(NoneType, _unchanged, _unchanged),
    bool: _Scalar(bool, _unchanged, _unchanged),
    int: _Scalar(int, _unchanged, _unchanged),
    float: _Scalar(float, _unchanged, _unchanged),
    str: _Scalar(str, _unchanged, _unchanged),
    bytes: _Scalar(
        str,
        lambda value: base64.b64encode(value).decode(),
        lambda text: base64.b64decode(text, validate=True),
    ),
    UUID: _Scalar(str, str, UUID),
    Decimal: _Scalar(str, str, Decimal),
    datetime: _Scalar(str, datetime.isoformat, datetime.fromisoformat),
    date: _Scalar(str, date.isoformat, date.fromisoformat),
    time: _Scalar(str, time.isoformat, time.fromisoformat),
    timedelta: _Scalar(float, timedelta.total_seconds, lambda seconds: timedelta(seconds=seconds)),
}

# JSON stores every value of exactly these classes as it is.
VERBATIM_TYPES = frozenset([NoneType, bool, int, str])

# A time can lose its zone, and a float cannot hold the microseconds of a very long timedelta.
INEXACT_SCALARS = (time, timedelta)


def is_plain_json(value: Any) -> bool:
    kind = type(value)
    if kind is dict:
        for key in value:
            if type(key) is not str:
                return False
        value = value.values()
    elif kind is not list:
        return math.isfinite(value) if kind is float else kind in VERBATIM_TYPES
    # Every untyped value passes through this loop, so it avoids calls.
    for item in value:
        kind = type(item)
        if kind not in VERBATIM_TYPES and not (math.isfinite(item) if kind is float else is_plain_json(item)):
            return False
    return True


def encode_scalar(value: object, kind: type, path: str) -> object:
    if not _is_instance(value, kind):
        raise wrong_type(path, kind.__name__, value)
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"{path}: must be finite, because JSON has no NaN or infinity")
    return SCALARS[kind].encode(value)


def decode_scalar(data: object, kind: type, path: str) -> object:
    scalar = SCALARS[kind]
    if not _is_instance(data, scalar.json_type):
        raise wrong_type(path, scalar.json_type.__name__, data)
    try:
        return scalar.decode(data)
    except ArithmeticError, ValueError:
        raise ValueError(f"{path}: is not a valid {kind.__name__}") from None


def loses_time_zone(value: object) -> bool:
    """Without a date, a named time zone has no UTC offset that could be stored."""
    return isinstance(value, time) and value.tzinfo is not None and value.utcoffset() is None


def wrong_type(path: str, expected: str, value: object) -> TypeError:
    return TypeError(f"{path}: expected {expected}, got {type(value).__name__}".replace("NoneType", "None"))


def _is_instance(value: object, kind: type) -> bool:
    # These subclasses would change their meaning or lose data as their base class.
    if isinstance(value, bool | datetime):
        return kind is (bool if isinstance(value, bool) else datetime)
    return isinstance(value, int | float if kind is float else kind)
