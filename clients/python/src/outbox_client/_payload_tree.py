"""Walks a payload's Python objects together with their JSON values."""

import dataclasses
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from functools import lru_cache
from itertools import repeat
from types import NoneType
from typing import Any

# The JSON keys and indexes that lead to a value.
type Location = tuple[str | int, ...]

_LEAF_TYPES = frozenset([str, int, float, bool, NoneType, bytes])


def cache_by_class[Result](function: Callable[[Any], Result]) -> Callable[[Any], Result]:
    """The cache is bounded, because an application can create classes while it runs."""
    return lru_cache(maxsize=1024)(function)


@cache_by_class
def is_model(kind: type) -> bool:
    return hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_validate_json")


def without_root(value: Any) -> Any:
    """A RootModel adds no level to the JSON."""
    while is_model(type(value)) and value.__pydantic_root_model__:
        value = value.root
    return value


def field_names(value: Any) -> dict[str, str]:
    """Maps the JSON keys of a model or dataclass to its attributes. Other values have none."""
    return _field_names(value.__class__)


@cache_by_class
def _field_names(kind: Any) -> dict[str, str]:
    if is_model(kind):
        fields = kind.model_fields.items()
        return {field.serialization_alias or name: name for name, field in fields if not field.exclude}
    if dataclasses.is_dataclass(kind):
        return {field.name: field.name for field in dataclasses.fields(kind) if field.init}
    return {}


def children(value: Any, data: Any = None) -> Iterator[tuple[Any, Any]]:
    """Yields each child's key or index in `data`, and the child. Skips plain strings, numbers and `None`.

    The key is `None` if it is unknown, as in a set or after a custom serialiser.
    """
    pairs = () if isinstance(value, str | bytes) or type(value) in _LEAF_TYPES else _all_children(value, data)
    return (pair for pair in pairs if type(pair[1]) not in _LEAF_TYPES)


def _all_children(value: Any, data: Any) -> Iterator[tuple[Any, Any]]:
    keys = data if isinstance(data, dict) else {}
    if names := field_names(value):
        yield from ((key if key in keys else None, getattr(value, name, None)) for key, name in names.items())
    elif isinstance(value, Mapping):
        # A TypedDict changes the order of its keys, and other dicts can change their type.
        if all(type(key) is str and key in keys for key in value):
            yield from value.items()
        else:
            yield from zip(keys if len(keys) == len(value) else repeat(None), value.values(), strict=False)
    elif isinstance(value, Sequence) and isinstance(data, list) and len(data) == len(value):
        yield from enumerate(value)
    elif isinstance(value, Sequence | Set):
        yield from zip(repeat(None), value)


def descendants(value: Any) -> Iterator[Any]:
    """Yields the value and its children at any depth."""
    yield value
    for _, child in children(value):
        yield from descendants(child)


def classes(value: object) -> set[type]:
    return set(map(type, descendants(value)))


def has_model(value: object) -> bool:
    return any(is_model(type(each)) for each in descendants(value))


def has_unset_fields(value: Any) -> bool:
    """Whether a model at any depth has an unset field. This avoids `descendants`, which is much slower."""
    kind = type(value)
    items: Iterable[Any]
    if kind is list:
        items = value
    elif is_model(kind):
        names = _field_names(kind).values()
        if not value.__pydantic_fields_set__.issuperset(names):
            return True
        items = map(value.__dict__.get, names)
    else:
        items = (child for _, child in children(value))
    for item in items:  # noqa: SIM110
        if type(item) not in _LEAF_TYPES and has_unset_fields(item):
            return True
    return False


def models(value: Any, data: Any, location: Location = ()) -> dict[Location, Any]:
    value = without_root(value)
    found = {location: value} if is_model(type(value)) else {}
    for key, child in children(value, data):
        if key is not None and isinstance(data[key], dict | list):
            found |= models(child, data[key], (*location, key))
    return found


def item_keys(data: dict[str, Any] | list[Any]) -> Sequence[Any]:
    """The order does not depend on how the database stores an object."""
    return sorted(data) if isinstance(data, dict) else range(len(data))


def at(data: Any, location: Location) -> Any:
    for key in location:
        data = data[key]
    return data
