"""Converts between annotated Python values and JSON values.

Both directions check the value against the annotation. Errors name the field, but never show its value.
"""

import dataclasses
import enum
import json
import types
import typing
from abc import ABC, abstractmethod
from collections import abc
from contextlib import suppress
from functools import cache
from typing import Any, get_args, get_origin

from . import _codec_pydantic as pydantic
from ._codec_scalars import SCALARS, decode_scalar, encode_scalar, loses_time_zone, wrong_type
from ._payload_tree import is_model
from ._warn import warn_changed

_LISTS = {list: list, abc.Sequence: list, tuple: tuple, set: set, frozenset: frozenset, abc.Set: frozenset}
_MAPPINGS = (dict, abc.Mapping)


def encode(value: object, annotation: Any = Any, field: str = "payload") -> Any:
    try:
        return _Encoder().convert(value, annotation, field)
    except RecursionError:
        raise ValueError(f"{field}: contains itself or is nested too deeply; pass ids instead") from None


def decode(data: object, annotation: Any, field: str = "payload") -> Any:
    """Ignores unknown fields and uses the defaults of missing ones, so that deployments can overlap."""
    return _Decoder().convert(data, annotation, field)


class _Converter(ABC):
    """Walks an annotation. The subclasses supply the steps that depend on the direction."""

    def convert(self, value: Any, annotation: Any, path: str) -> Any:
        annotation = _unwrap(annotation)
        kind, arguments = get_origin(annotation) or annotation, get_args(annotation)
        if kind in (Any, object):
            return self.untyped(value, path)
        if kind in (typing.Union, types.UnionType):
            return self.union(value, arguments, path)
        if kind is typing.Literal:
            return self.choice(value, arguments, path)
        if kind in SCALARS:
            return self.scalar(value, kind, path)
        if kind in _LISTS:
            return self.items(value, kind, arguments, path)
        if kind in _MAPPINGS:
            return self.mapping(value, *arguments or (Any, Any), path=path)
        if isinstance(annotation, type):
            if issubclass(kind, enum.Enum):
                return self.member(value, kind, path)
            if is_model(kind):
                return self.model(value, kind, path)
            if dataclasses.is_dataclass(kind):
                return self.dataclass(value, kind, path)
            if hasattr(kind, "__required_keys__"):
                return self.typed_dict(value, kind, path)
        name = getattr(annotation, "__name__", annotation)
        raise TypeError(
            f"{path}: the type {name} cannot be stored as JSON; use an id, a dataclass or a Pydantic model"
        )

    def first_match(self, value: Any, members: tuple[Any, ...], path: str) -> tuple[Any, Any]:
        """Returns the first member of a union that accepts the value, and the converted value."""
        errors = []
        for member in members:
            try:
                return member, self.convert(value, member, path)
            except (TypeError, ValueError) as error:
                if member is not types.NoneType:
                    errors.append(error)
        if len(errors) == 1:
            raise errors[0]
        raise TypeError(f"{path}: matches no type of its union ({'; '.join(map(str, errors))})")

    def each(
        self, values: abc.Collection[Any], kind: Any, arguments: tuple[Any, ...], path: str
    ) -> list[Any]:
        if kind is not tuple or not arguments or arguments[-1] is ...:
            arguments = (arguments[:1] or (Any,)) * len(values)
        if len(values) != len(arguments):
            raise ValueError(f"{path}: must have {len(arguments)} items, not {len(values)}")
        pairs = enumerate(zip(values, arguments, strict=True))
        return [self.convert(value, argument, f"{path}[{index}]") for index, (value, argument) in pairs]

    def mapping(self, value: Any, key_type: Any, item_type: Any, *, path: str) -> dict[Any, Any]:
        if not isinstance(value, abc.Mapping):
            raise wrong_type(path, "dict", value)
        return {
            self.key(key, key_type, f"{path} key"): self.convert(item, item_type, f"{path}[...]")
            for key, item in value.items()
        }

    def fields(self, values: Any, kind: type, required: abc.Iterable[str], path: str) -> dict[str, Any]:
        if not isinstance(values, abc.Mapping):
            raise wrong_type(path, f"dict with the fields of {kind.__name__}", values)
        for name in required:
            if name not in values:
                raise ValueError(
                    f"{path}.{name}: is missing; pass it, or make it optional in {kind.__name__}"
                )
        return {
            name: self.convert(values[name], annotation, f"{path}.{name}")
            for name, annotation in _field_types(kind).items()
            if name in values
        }

    def typed_dict(self, value: Any, kind: Any, path: str) -> dict[str, Any]:
        # With postponed annotations, __required_keys__ does not reflect these markers.
        markers = {name: _marker(annotation) for name, annotation in _field_types(kind).items()}
        required = [
            name
            for name, marker in markers.items()
            if marker == "Required" or (marker != "NotRequired" and name in kind.__required_keys__)
        ]
        return self.fields(value, kind, required, path)

    @abstractmethod
    def untyped(self, value: Any, path: str) -> Any: ...
    @abstractmethod
    def union(self, value: Any, members: tuple[Any, ...], path: str) -> Any: ...
    @abstractmethod
    def choice(self, value: Any, choices: tuple[Any, ...], path: str) -> Any: ...
    @abstractmethod
    def scalar(self, value: Any, kind: type, path: str) -> Any: ...
    @abstractmethod
    def items(self, value: Any, kind: Any, arguments: tuple[Any, ...], path: str) -> Any: ...
    @abstractmethod
    def key(self, value: Any, annotation: Any, path: str) -> Any: ...
    @abstractmethod
    def member(self, value: Any, kind: type[enum.Enum], path: str) -> Any: ...
    @abstractmethod
    def model(self, value: Any, kind: type, path: str) -> Any: ...
    @abstractmethod
    def dataclass(self, value: Any, kind: Any, path: str) -> Any: ...


class _Encoder(_Converter):
    def __init__(self, *, is_typed: bool = True, omits_defaults: bool = True) -> None:
        # Without an annotation, the receiver gets the JSON values instead of an equal object.
        self._is_typed = is_typed
        self._omits_defaults = is_typed and omits_defaults

    def untyped(self, value: Any, path: str) -> Any:
        kind = type(value)
        if not isinstance(value, enum.Enum):
            kind = next((base for base in (*SCALARS, *_MAPPINGS, *_LISTS) if isinstance(value, base)), kind)
        if kind is object:
            raise wrong_type(path, "value that can be stored as JSON", value)
        return _Encoder(is_typed=False).convert(value, kind, path)

    def union(self, value: Any, members: tuple[Any, ...], path: str) -> Any:
        member, data = self.first_match(value, members, path)
        # JSON does not record the type, so the handler gets the first member that accepts the data.
        if member is not members[0] and data is not None:
            decoded_as, _ = _Decoder().first_match(data, members, path)
            if decoded_as is not member:
                if self._omits_defaults:
                    # An omitted field may be what tells two models apart.
                    with suppress(TypeError, ValueError):
                        return _Encoder(omits_defaults=False).union(value, members, path)
                names = [getattr(each, "__name__", each) for each in (member, decoded_as)]
                raise TypeError(
                    f"{path}: the handler would receive this {names[0]} as a {names[1]}; "
                    "reorder the union, or give each class a Literal field that tells them apart"
                )
        return data

    def choice(self, value: Any, choices: tuple[Any, ...], path: str) -> Any:
        if not any(type(value) is type(choice) and value == choice for choice in choices):
            raise _not_a_choice(path, choices)
        return self.untyped(value, path)

    def scalar(self, value: Any, kind: type, path: str) -> Any:
        data = encode_scalar(value, kind, path)
        if loses_time_zone(value):
            warn_changed(path, "a time keeps only a fixed UTC offset", "pass the time zone's name separately")
        return data

    def items(self, value: Any, kind: Any, arguments: tuple[Any, ...], path: str) -> Any:
        if not isinstance(value, kind) or isinstance(value, str):
            raise wrong_type(path, kind.__name__, value)
        return self.each(value, kind, arguments, path)

    def key(self, value: Any, annotation: Any, path: str) -> Any:
        data = self.convert(value, annotation, path)
        if isinstance(data, str):
            return data
        text = json.dumps(data)
        if self._is_typed and _unwrap(annotation) not in (Any, object):
            with suppress(TypeError, ValueError):
                if _Decoder().key(text, annotation, path) != value:
                    warn_changed(path, "JSON keys are strings", "use keys of one type")
        return text

    def member(self, value: Any, kind: type[enum.Enum], path: str) -> Any:
        if not isinstance(value, kind):
            raise wrong_type(path, kind.__name__, value)
        return self.untyped(value.value, path)

    def model(self, value: Any, kind: type, path: str) -> Any:
        _require_class(value, kind, path)
        return pydantic.encode(
            value, path, arrives_as_model=self._is_typed, omits_defaults=self._omits_defaults
        )

    def dataclass(self, value: Any, kind: Any, path: str) -> Any:
        _require_class(value, kind, path)
        data = self.fields({name: getattr(value, name) for name in _field_types(kind)}, kind, (), path)
        fields = dataclasses.fields(kind)
        if self._is_typed and (hasattr(kind, "__post_init__") or not all(field.init for field in fields)):
            changed = []
            # This check must not fail an enqueue, as comparing NumPy arrays would.
            with suppress(Exception):
                decoded = decode(data, kind, path)
                names = [field.name for field in fields if field.compare]
                changed = [name for name in names if getattr(decoded, name) != getattr(value, name)]
            for name in changed:
                warn_changed(f"{path}.{name}", "__post_init__ runs again, or it has init=False")
        return data

    def mapping(self, value: Any, key_type: Any, item_type: Any, *, path: str) -> dict[Any, Any]:
        data = super().mapping(value, key_type, item_type, path=path)
        if len(data) < len(value):
            raise ValueError(f"{path}: has two keys that are the same in JSON; use keys of one type")
        return data

    def typed_dict(self, value: Any, kind: Any, path: str) -> dict[str, Any]:
        data = super().typed_dict(value, kind, path)
        if len(data) < len(value):
            raise ValueError(f"{path}: has a key that {kind.__name__} does not declare; declare or remove it")
        return data


class _Decoder(_Converter):
    def untyped(self, value: Any, path: str) -> Any:
        return value

    def union(self, value: Any, members: tuple[Any, ...], path: str) -> Any:
        return self.first_match(value, members, path)[1]

    def choice(self, value: Any, choices: tuple[Any, ...], path: str) -> Any:
        for choice in choices:
            data = encode(choice, Any, path)
            if type(data) is type(value) and data == value:
                return choice
        raise _not_a_choice(path, choices)

    def scalar(self, value: Any, kind: type, path: str) -> Any:
        return decode_scalar(value, kind, path)

    def items(self, value: Any, kind: Any, arguments: tuple[Any, ...], path: str) -> Any:
        if not isinstance(value, list):
            raise wrong_type(path, "list", value)
        return _LISTS[kind](self.each(value, kind, arguments, path))

    def key(self, value: Any, annotation: Any, path: str) -> Any:
        try:
            return self.convert(value, annotation, path)
        except (TypeError, ValueError) as error:
            # JSON keys are strings, so the encoder has serialised any other key.
            try:
                return self.convert(json.loads(value), annotation, path)
            except json.JSONDecodeError:
                raise error from None

    def member(self, value: Any, kind: type[enum.Enum], path: str) -> Any:
        try:
            return kind(value)
        except (TypeError, ValueError):
            pass
        # The enum's values may have a type that JSON lacks.
        return self.choice(value, tuple(kind), path)

    def model(self, value: Any, kind: type, path: str) -> Any:
        return pydantic.decode(value, kind, path)

    def dataclass(self, value: Any, kind: Any, path: str) -> Any:
        required = [
            field.name
            for field in dataclasses.fields(kind)
            if field.init and field.default is field.default_factory is dataclasses.MISSING
        ]
        return kind(**self.fields(value, kind, required, path))


def _unwrap(annotation: Any) -> Any:
    """Removes the wrappers that do not change how a value is stored."""
    if annotation is None:
        return types.NoneType
    if get_origin(annotation) is typing.Annotated or _marker(annotation):
        return _unwrap(get_args(annotation)[0])
    if isinstance(annotation, typing.NewType):
        return _unwrap(annotation.__supertype__)
    if type(annotation).__name__ == "TypeAliasType":
        return _unwrap(annotation.__value__)
    return annotation


def _marker(annotation: Any) -> str | None:
    """Compares names, because Python 3.10 has most of these only in typing_extensions."""
    name = getattr(get_origin(annotation), "_name", None)
    return name if name in ("Required", "NotRequired", "ReadOnly", "Final") else None


@cache
def _field_types(kind: type) -> dict[str, Any]:
    try:
        hints = typing.get_type_hints(kind, include_extras=True)
    except NameError as error:
        raise TypeError(
            f"cannot resolve the annotations of {kind.__name__}: {error}; define or import it at module level"
        ) from None
    if dataclasses.is_dataclass(kind):
        return {field.name: hints[field.name] for field in dataclasses.fields(kind) if field.init}
    return hints


def _require_class(value: object, kind: type, path: str) -> None:
    # An instance of a subclass would lose its type and its additional fields.
    if type(value) is not kind:
        raise wrong_type(path, kind.__name__, value)


def _not_a_choice(path: str, choices: tuple[Any, ...]) -> ValueError:
    return ValueError(f"{path}: must be one of {', '.join(map(repr, choices))}")
