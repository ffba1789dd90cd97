"""Finds the declared types of each place in a payload, so that a comparison knows where `Any` applies."""

from collections import abc
from collections.abc import Callable, Iterable
from functools import cached_property, lru_cache
from typing import Any

from ._payload_tree import cache_by_class
from ._shape import ANY, Shape


class Declared:
    """The types that a place in the payload may have. Inside a model, they can be any that Pydantic knows."""

    def __init__(self, shapes: Iterable[Shape]) -> None:
        self._shapes = [member for shape in shapes for member in _members(shape)]
        self._parts: dict[int | str, Declared] = {}
        self.is_untyped = any(map(_is_untyped, self._shapes))
        self.has_fixed_length = any(each.has_fixed_length for each in self._shapes)
        self.kinds = [each.kind for each in self._shapes]

    def item(self, index: int) -> Declared:
        index = index if self.has_fixed_length else 0
        if index not in self._parts:
            self._parts[index] = self._within(
                (abc.Sequence, abc.Set),
                lambda each: each.arguments[index : index + 1] if each.has_fixed_length else each.arguments,
            )
        return self._parts[index]

    @cached_property
    def key(self) -> Declared:
        return self._within((abc.Mapping,), lambda each: each.arguments[:1])

    @cached_property
    def value(self) -> Declared:
        return self._within((abc.Mapping,), lambda each: each.arguments[1:])

    @cached_property
    def fields(self) -> dict[str, Declared]:
        """The keys of a `TypedDict`."""
        return {
            name: field
            for each in self._shapes
            if each.form == "typed_dict"
            for name, field in declared_fields(each.kind).items()
        }

    def _within(self, bases: tuple[type, ...], select: Callable[[Shape], Iterable[Shape]]) -> Declared:
        containers = [
            each for each in self._shapes if isinstance(each.kind, type) and issubclass(each.kind, bases)
        ]
        parts = [
            part
            for each in containers
            if each.form != "scalar"
            for part in (select(each) if each.arguments else [ANY])
        ]
        return Declared([ANY, *parts] if self.is_untyped else parts)


def _members(shape: Shape) -> list[Shape]:
    return [each for part in shape.arguments for each in _members(part)] if shape.form == "union" else [shape]


def _is_untyped(shape: Shape) -> bool:
    """A type variable or an unresolved name can stand for `Any`."""
    return shape.form == "untyped" or (shape.form == "unsupported" and not isinstance(shape.kind, type))


UNTYPED = Declared([ANY])


@cache_by_class
def declared_fields(kind: Any) -> dict[str, Declared]:
    """The stored fields of a dataclass or `TypedDict`."""
    try:
        return {name: Declared([shape]) for name, shape in Shape(kind).fields.items()}
    except TypeError:
        # Pydantic also resolves the names that are local to a function.
        return {}


@lru_cache(maxsize=1024)
def declared_as(shape: Shape) -> Declared:
    return Declared([shape])
