"""Compares a payload with what its handler would receive.

`==` cannot do this. It ignores a lost time zone and fields with `compare=False`, and it is false for the same
instant in the hour that the clocks repeat.
"""

import dataclasses
import json
import math
from collections import abc
from collections.abc import Callable, Iterable
from datetime import datetime
from enum import Enum
from types import NoneType
from typing import Any

from . import _codec_pydantic as pydantic
from ._codec_scalars import loses_time_zone
from ._declared import UNTYPED, Declared, declared_as, declared_fields
from ._payload_tree import cache_by_class, descendants, is_model
from ._shape import Shape

_JSON_SCALARS = frozenset([NoneType, bool, int, float, str])
_ABSENT = object()

_OTHER_VALUE = (
    "the handler would receive another value; a worker builds the object again from its JSON, so convert "
    "values before you build it, not in __init__, __post_init__ or a validator"
)
_NOT_STORED = "is not stored, so the handler would receive another value; make it an ordinary field"
_OTHER_KEY = "the handler would receive other keys; JSON keys are strings, so use keys of one type"
_LOST_ZONE = "a time keeps only a fixed UTC offset; pass the time zone's name separately"
_OTHER_SET_FIELDS = "the handler would see other fields as set; set all fields of this model"

# The innermost model around a value, as it was sent and received, and the name of its field.
type _Owner = tuple[Any, Any, str] | None


class Comparison:
    """Each method returns the error message for the first change, or `None`."""

    def __init__(self, encode: Callable[[object], object], *, compares_set_fields: bool = True) -> None:
        self._encode, self._compares_set_fields = encode, compares_set_fields
        # A field that is not stored can refer back to its parent, so each pair of values is compared once.
        self._unstored: dict[tuple[int, int], tuple[object, object]] = {}
        self._field_verdicts: dict[tuple[int, int, str], bool | None] = {}

    def first_change(self, sent: object, received: object, shape: Shape, path: str) -> str | None:
        return self._compare(sent, received, declared_as(shape), path, None)

    def _compare(self, sent: Any, received: Any, declared: Declared, path: str, owner: _Owner) -> str | None:
        kind, received_kind = type(sent), type(received)
        if sent is received:
            return None
        if compare_parts := _part_comparison(kind):
            if kind is received_kind or _may_arrive_as(kind, received_kind, declared):
                return compare_parts(self, sent, received, declared, path, owner)
        elif _is_equal(sent, received, owner):
            return None
        elif kind is received_kind and not _is_comparable(sent, received):
            # An object without a JSON form, such as a lock that each instance creates, has no value to lose.
            return f"{path}: {_OTHER_VALUE}" if self._has_same_json(sent, received, owner) is False else None
        is_json = received_kind in _JSON_SCALARS or received_kind in (list, dict)
        # Pydantic stores an untyped NaN or infinity as null, which is no JSON form of it.
        if kind is float and received is None and not math.isfinite(sent):
            return f"{path}: JSON has no NaN or infinity, so the handler would receive None"
        if declared.is_untyped and is_json:
            return None if self._has_same_json(sent, received, owner) else f"{path}: {_OTHER_VALUE}"
        if kind is not received_kind and sent is not _ABSENT and received is not _ABSENT:
            return (
                f"{path}: the handler would receive this {kind.__name__} as a {received_kind.__name__}; "
                "pass exactly the declared type, and give each class of a union a Literal field"
            )
        return f"{path}: {_LOST_ZONE if loses_time_zone(sent) else _OTHER_VALUE}"

    def _sequence(self, sent: Any, received: Any, declared: Declared, path: str, owner: _Owner) -> str | None:
        if len(sent) != len(received):
            return f"{path}: {_OTHER_VALUE}"
        for index, (item, other) in enumerate(zip(sent, received, strict=True)):
            if type(item) in _JSON_SCALARS and item == other:
                continue
            if change := self._compare(item, other, declared.item(index), f"{path}[{index}]", owner):
                return change
        return None

    def _set(self, sent: Any, received: Any, declared: Declared, path: str, owner: _Owner) -> str | None:
        if len(sent) != len(received):
            return f"{path}: {_OTHER_VALUE}"
        return self._pair(sent, received, declared.item(0), f"{path}[...]", owner)[1]

    def _mapping(self, sent: Any, received: Any, declared: Declared, path: str, owner: _Owner) -> str | None:
        keys: Iterable[tuple[Any, Any]]
        if len(sent) != len(received):
            return f"{path}: {_OTHER_VALUE}"
        if all(type(key) is str and key in received for key in sent):
            keys = zip(sent, sent, strict=True)
        elif declared.key.is_untyped:
            if not self._has_same_json(dict.fromkeys(sent), dict.fromkeys(received), owner):
                return f"{path}: {_OTHER_VALUE}"
            keys = zip(sent, received, strict=True)
        else:
            keys, change = self._pair(sent, received, declared.key, path, owner)
            if change:
                return f"{path}: {_OTHER_KEY}"
        for key, other_key in keys:
            item, other = sent[key], received[other_key]
            if type(item) in _JSON_SCALARS and item == other:
                continue
            # Only the keys of a TypedDict are sure to be no private data.
            field = declared.fields.get(key)
            item_path = f"{path}.{key}" if field else f"{path}[...]"
            if change := self._compare(item, other, field or declared.value, item_path, owner):
                return change
        return None

    def _pair(
        self, sent: Iterable[Any], received: Iterable[Any], declared: Declared, path: str, owner: _Owner
    ) -> tuple[list[tuple[Any, Any]], str | None]:
        """Pairs the keys of two dicts or the items of two sets, or returns a change."""
        unpaired = {other: other for other in received}
        pairs, unequal = [], []
        for item in sent:
            if item not in unpaired:
                unequal.append(item)
            elif change := self._compare(item, other := unpaired.pop(item), declared, path, owner):
                return [], change
            else:
                pairs.append((item, other))
        for item in unequal:
            for other in unpaired:
                if not (change := self._compare(item, other, declared, path, owner)):
                    break
            else:
                return [], change
            pairs.append((item, unpaired.pop(other)))
        return pairs, None

    def _dataclass(self, sent: Any, received: Any, _: Declared, path: str, owner: _Owner) -> str | None:
        declared = declared_fields(type(sent))
        for name, is_stored in _dataclass_fields(type(sent)):
            item, other = getattr(sent, name, _ABSENT), getattr(received, name, _ABSENT)
            if type(item) in _JSON_SCALARS and item == other:
                continue
            if is_stored:
                change = self._compare(item, other, declared.get(name, UNTYPED), f"{path}.{name}", owner)
                if change:
                    return change
            elif not name.startswith("_") and self._is_lost(item, other):
                return f"{path}.{name}: {_NOT_STORED}"
        return None

    def _model(self, sent: Any, received: Any, _: Declared, path: str, __: _Owner) -> str | None:
        items, others = sent.__dict__, received.__dict__
        for name, declared, is_stored in _model_fields(type(sent)):
            item, other = items.get(name, _ABSENT), others.get(name, _ABSENT)
            kind = type(item)
            # Most fields are scalars or lists of them, and a call for each would double the time.
            is_flat = kind in _JSON_SCALARS or (kind is list and _JSON_SCALARS.issuperset(map(type, item)))
            if is_flat and item == other:
                continue
            if is_stored:
                if change := self._compare(item, other, declared, f"{path}.{name}", (sent, received, name)):
                    return change
            elif name in sent.model_fields_set:
                # If the worker's model has set the field too, a validator derives it.
                is_derived = name in received.model_fields_set
                if self._is_lost(item, other) if is_derived else not pydantic.is_same(item, other):
                    return f"{path}.{name}: {_NOT_STORED}"
        if sent.__pydantic_extra__ or received.__pydantic_extra__:
            for name in sent.model_extra.keys() | received.model_extra.keys():
                item, other = sent.model_extra.get(name, _ABSENT), received.model_extra.get(name, _ABSENT)
                if change := self._compare(item, other, UNTYPED, f"{path}[...]", (sent, received, name)):
                    return change
        if sent.__pydantic_fields_set__ == received.__pydantic_fields_set__ or not self._compares_set_fields:
            return None
        is_same = _stored_set_fields(sent) == _stored_set_fields(received)
        return None if is_same else f"{path}: {_OTHER_SET_FIELDS}"

    def _is_lost(self, sent: object, received: object) -> bool:
        """Compares the values of a field that is not stored."""
        if (key := (id(sent), id(received))) in self._unstored:
            return False
        self._unstored[key] = sent, received
        if is_lost := bool(self._compare(sent, received, Declared([]), "", None)):
            del self._unstored[key]
        return is_lost

    def _has_same_json(self, sent: object, received: object, owner: _Owner) -> bool | None:
        """Returns `None` if the value has no JSON form. Inside a model, only a whole field has one."""
        if owner is None:
            try:
                return self._encode(sent) == self._encode(received)
            except TypeError, ValueError:
                return None
        model, other, name = owner
        if (key := (id(model), id(other), name)) not in self._field_verdicts:
            self._field_verdicts[key] = _field_has_same_json(model, other, name)
        return self._field_verdicts[key]


@cache_by_class
def _part_comparison(kind: type) -> Callable[..., str | None] | None:
    """Returns the method that compares the parts of such a value, if it has parts."""
    if issubclass(kind, str | bytes | bytearray | Enum):
        return None
    if is_model(kind):
        return Comparison._model
    if dataclasses.is_dataclass(kind):
        return Comparison._dataclass
    if issubclass(kind, abc.Mapping):
        return Comparison._mapping
    if issubclass(kind, abc.Set):
        return Comparison._set
    return Comparison._sequence if issubclass(kind, abc.Sequence) else None


def _may_arrive_as(kind: Any, received_kind: Any, declared: Declared) -> bool:
    if _part_comparison(kind) is not _part_comparison(received_kind):
        return False
    if is_model(kind):
        # Pydantic treats Page and Page[int] as one class.
        first, second = (
            each.__pydantic_generic_metadata__["origin"] or each for each in (kind, received_kind)
        )
        return first is second
    # A Sequence may arrive as a list, but a union must keep the member that was sent.
    return not dataclasses.is_dataclass(kind) and kind not in declared.kinds


def _is_equal(sent: Any, received: Any, owner: _Owner) -> bool:
    if isinstance(sent, datetime) and isinstance(received, datetime):
        offset, other_offset = sent.utcoffset(), received.utcoffset()
        if offset is not None and other_offset is not None:
            # Unlike a conversion to UTC, this cannot overflow.
            return sent.replace(tzinfo=None) - received.replace(tzinfo=None) == offset - other_offset
    if isinstance(sent, Enum) and owner and owner[0].model_config.get("use_enum_values"):
        # A default is not validated, so it is still the member.
        return bool(sent is received or sent.value == received)
    try:
        is_equal = bool(sent == received or (sent != sent and received != received))
    except Exception:
        return False
    return is_equal and loses_time_zone(sent) == loses_time_zone(received)


def _is_comparable(sent: Any, received: Any) -> bool:
    """`==` is useless for an object that has only its identity, and has no truth value for a NumPy array."""
    if isinstance(sent, Enum):
        return True
    try:
        bool(sent == received)
    except Exception:
        return False
    return any("__eq__" in vars(each) for each in type(sent).__mro__[:-1])


@cache_by_class
def _dataclass_fields(kind: Any) -> list[tuple[str, bool]]:
    """Returns each field's name, and whether it is stored."""
    return [(field.name, field.init) for field in dataclasses.fields(kind)]


@cache_by_class
def _model_fields(kind: Any) -> list[tuple[str, Declared, bool]]:
    """Returns each field's name and types, and whether it is stored."""
    fields = kind.model_fields.items()
    return [(name, Declared([Shape(field.annotation)]), not field.exclude) for name, field in fields]


def _stored_set_fields(model: Any) -> object:
    data = pydantic.dump(model, mode="python", exclude_unset=True)
    return data.keys() if isinstance(data, dict) else None


def _field_has_same_json(model: Any, other: Any, name: str) -> bool | None:
    include = None if model.__pydantic_root_model__ else {name}
    try:
        data, other_data = (pydantic.dump(each, include=include) for each in (model, other))
    except Exception:
        # An unset default can be any object.
        return None
    if data == other_data:
        return True
    has_set = any(isinstance(each, abc.Set) for each in descendants(getattr(other, name, None)))
    return has_set and _without_order(data) == _without_order(other_data)


def _without_order(data: object) -> object:
    if isinstance(data, dict):
        return {key: _without_order(item) for key, item in data.items()}
    if isinstance(data, list):
        return sorted(json.dumps(_without_order(item), sort_keys=True) for item in data)
    return data
