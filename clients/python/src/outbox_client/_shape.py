"""Parses an annotation once, so that converting a payload does not inspect it again for each value."""

import dataclasses
import enum
import inspect
import sys
import types
import typing
from collections import abc
from contextlib import contextmanager
from copy import copy
from datetime import datetime
from functools import cache, cached_property
from typing import Any, Literal, get_args, get_origin

from ._codec_scalars import INEXACT_SCALARS, SCALARS, VERBATIM_TYPES
from ._payload_tree import is_model

# The class that each annotation of an array is decoded as.
ARRAYS = {list: list, abc.Sequence: list, tuple: tuple, set: set, frozenset: frozenset, abc.Set: frozenset}
MAPPINGS = (dict, abc.Mapping, frozendict)

_QUALIFIERS = (typing.Annotated, typing.Required, typing.NotRequired, typing.ReadOnly, typing.Final)

type Form = Literal[
    "untyped",
    "union",
    "choice",
    "scalar",
    "array",
    "mapping",
    "member",
    "model",
    "dataclass",
    "typed_dict",
    "unsupported",
]


class Shape:
    """An annotation without its wrappers. Its parts are parsed on demand, because types can be recursive."""

    def __init__(self, annotation: Any) -> None:
        self.annotation = unwrap(annotation)
        self.kind: Any = get_origin(self.annotation) or self.annotation
        self.form = _form(self.annotation, self.kind)
        # A value of exactly this class needs no conversion.
        self.verbatim_type = self.kind if self.form == "scalar" and self.kind in VERBATIM_TYPES else None

    @property
    def name(self) -> str:
        return str(getattr(self.annotation, "__name__", self.annotation))

    @cached_property
    def arguments(self) -> tuple[Shape, ...]:
        """The members of a union, the key and value of a mapping, or the items of an array."""
        if self.form == "choice":
            return ()
        arguments = tuple(Shape(each) for each in get_args(self.annotation) if each is not ...)
        return arguments or {"array": (ANY,), "mapping": (ANY, ANY)}.get(self.form, ())

    @cached_property
    def has_fixed_length(self) -> bool:
        arguments = get_args(self.annotation)
        return self.kind is tuple and bool(arguments) and arguments[-1] is not ...

    @cached_property
    def choices(self) -> tuple[Any, ...]:
        """The values of a `Literal`, or the members of an enum."""
        return get_args(self.annotation) if self.form == "choice" else tuple(self.kind)

    @cached_property
    def fields(self) -> dict[str, Shape]:
        """The stored fields of a dataclass or `TypedDict`."""
        return {name: Shape(annotation) for name, annotation in _field_types(self.kind).items()}

    @cached_property
    def required_fields(self) -> list[str]:
        if self.form == "dataclass":
            return [
                field.name
                for field in dataclasses.fields(self.kind)
                if field.init and field.default is field.default_factory is dataclasses.MISSING
            ]
        required = self.kind.__required_keys__
        return [
            name for name, each in _field_types(self.kind).items() if _is_required(each, name in required)
        ]

    @cached_property
    def extra_items(self) -> Shape | None:
        """The type of the undeclared keys of a `TypedDict`, if it allows any."""
        return _extra_items(self.kind) if self.form == "typed_dict" else None

    @cached_property
    def can_change(self) -> bool:
        """Whether a value that the encoder accepts can arrive as another value, or fail to arrive."""
        pending, seen = [self], set()
        while pending:
            shape = pending.pop()
            if id(shape.annotation) in seen:
                continue
            seen.add(id(shape.annotation))
            try:
                if _can_change_itself(shape):
                    return True
                pending += shape.fields.values() if shape.form in _RECORDS else shape.arguments
                if shape.extra_items:
                    pending.append(shape.extra_items)
            except NameError, TypeError:
                # A part that cannot be resolved is an error only for a payload that uses it.
                return True
        return False


_RECORDS = ("dataclass", "typed_dict")


def _form(annotation: Any, kind: Any) -> Form:
    if kind in (Any, object):
        return "untyped"
    if kind is typing.Union:
        return "union"
    if kind is Literal:
        return "choice"
    if not isinstance(kind, type):
        return "unsupported"
    if kind in SCALARS:
        return "scalar"
    if kind in ARRAYS:
        return "array"
    if kind in MAPPINGS:
        return "mapping"
    if annotation is not kind:
        return "unsupported"
    if issubclass(kind, enum.Enum):
        return "member"
    if is_model(kind):
        return "model"
    if dataclasses.is_dataclass(kind):
        return "dataclass"
    return "typed_dict" if hasattr(kind, "__required_keys__") else "unsupported"


def _can_change_itself(shape: Shape) -> bool:
    match shape.form:
        case "scalar":
            return shape.kind in INEXACT_SCALARS
        case "choice":
            return any(type(choice) not in VERBATIM_TYPES for choice in shape.choices)
        case "member":
            return any(type(member.value) not in (str, int) for member in shape.choices)
        case "array":
            # The JSON form of another item may not be hashable.
            is_set = issubclass(shape.kind, abc.Set)
            return is_set and shape.arguments[0].form not in ("scalar", "choice", "member")
        case "mapping":
            # The key 1 is stored like the key "1", and two unequal datetimes can be one instant.
            key = shape.arguments[0]
            return key.form not in ("scalar", "untyped") or key.kind is datetime
        case "dataclass":
            return not _only_assigns_fields(shape.kind)
        case "model":
            # Even without validators, an assignment can leave a model with a value that it would convert.
            return True
        case "untyped" | "union" | "typed_dict" | "unsupported":
            return False


def _only_assigns_fields(kind: Any) -> bool:
    """Whether building the dataclass from its stored fields runs none of the application's code."""
    fields, is_frozen = dataclasses.fields(kind), kind.__dataclass_params__.frozen
    attributes = [inspect.getattr_static(kind, field.name, None) for field in fields]
    if (
        not all(field.init for field in fields)
        or any(hasattr(each, "__get__") and not inspect.ismemberdescriptor(each) for each in attributes)
        or type(kind).__call__ is not type.__call__
        or kind.__new__ is not object.__new__
        or kind.__getattribute__ is not object.__getattribute__
        or (kind.__setattr__ is not object.__setattr__ and not is_frozen)
    ):
        return False
    # The code differs from a plain class's with __post_init__, an InitVar, a custom __init__ or Pydantic's.
    plain = dataclasses.make_dataclass("Plain", [(f.name, f.type, copy(f)) for f in fields], frozen=is_frozen)
    return _constructor_code(kind) == _constructor_code(plain)


def _constructor_code(kind: Any) -> object:
    code = getattr(kind.__init__, "__code__", None)
    return code and (code.co_code, code.co_consts, code.co_names, code.co_varnames)


def unwrap(annotation: Any) -> Any:
    """Removes the wrappers that do not change how a value is stored."""
    if annotation is None:
        return types.NoneType
    if get_origin(annotation) in _QUALIFIERS:
        return unwrap(get_args(annotation)[0])
    if isinstance(annotation, typing.NewType):
        return unwrap(annotation.__supertype__)
    if isinstance(annotation, typing.TypeAliasType):
        with _resolving(annotation):
            return unwrap(annotation.__value__)
    return annotation


def _is_required(annotation: Any, default: bool) -> bool:
    """`__required_keys__` does not reflect the qualifiers in an annotation that is a string."""
    while (qualifier := get_origin(annotation)) in _QUALIFIERS:
        if qualifier in (typing.Required, typing.NotRequired):
            return qualifier is typing.Required
        annotation = get_args(annotation)[0]
    return default


def _extra_items(kind: Any) -> Shape | None:
    if getattr(kind, "__closed__", None):
        return None
    if (annotation := getattr(kind, "__extra_items__", typing.NoExtraItems)) is typing.NoExtraItems:
        # A subclass inherits the extra items, but its attribute does not show them.
        return next(filter(None, map(_extra_items, getattr(kind, "__orig_bases__", ()))), None)
    holder = types.SimpleNamespace(__annotations__={"value": annotation})
    with _resolving(kind):
        shape = Shape(typing.get_type_hints(holder, vars(sys.modules[kind.__module__]))["value"])
    return None if shape.kind is typing.Never else shape


@cache
def _field_types(kind: type) -> dict[str, Any]:
    with _resolving(kind):
        hints = typing.get_type_hints(kind, include_extras=True)
    if dataclasses.is_dataclass(kind):
        return {field.name: hints[field.name] for field in dataclasses.fields(kind) if field.init}
    return hints


@contextmanager
def _resolving(owner: type | typing.TypeAliasType) -> abc.Iterator[None]:
    try:
        yield
    except NameError as error:
        raise TypeError(
            f"cannot resolve the annotations of {owner.__name__}: {error}; "
            "define or import it at module level"
        ) from None


ANY = Shape(Any)
