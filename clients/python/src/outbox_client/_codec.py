"""Converts between annotated Python values and JSON values.

Both directions check the value against the annotation. Errors name the field, but never show its value.
"""

import enum
import json
import math
from abc import ABC, abstractmethod
from collections import abc
from contextlib import suppress
from types import NoneType
from typing import Any, TypeVar

from . import _codec_pydantic as pydantic
from ._codec_scalars import SCALARS, decode_scalar, encode_scalar, is_plain_json, wrong_type
from ._comparison import Comparison
from ._payload_tree import cache_by_class
from ._shape import ANY, ARRAYS, MAPPINGS, Shape


def encode(value: object, shape: Shape = ANY, field: str = "payload", *, omits_defaults: bool = False) -> Any:
    """The result can share lists and dicts with `value`.

    With `omits_defaults`, it lacks the unset fields of models, which then stay unset even in a worker that
    does not read their header.
    """
    try:
        return (_OMITTING_ENCODER if omits_defaults else _ENCODER).convert(value, shape, field)
    except RecursionError:
        raise nested_too_deeply(field) from None


def decode(data: object, shape: Shape, field: str = "payload") -> Any:
    """Ignores unknown fields and uses the defaults of missing ones, so that deployments can overlap."""
    return _DECODER.convert(data, shape, field)


def decode_on_trial(data: object, shape: Shape, field: str) -> Any:
    """Like `decode`, for the result of `encode`. Its errors do not quote those of the application's code."""
    # A model parses its own JSON text, so it needs no copy.
    return _TRIAL_DECODER.convert(data if shape.form == "model" else _as_stored(data), shape, field)


def nested_too_deeply(field: str) -> ValueError:
    return ValueError(f"{field}: contains itself or is nested too deeply; pass ids instead")


class _Converter(ABC):
    """Walks a shape, with one method for each form. The subclasses add those that depend on the direction."""

    def convert(self, value: Any, shape: Shape, path: str) -> Any:
        kind = type(value)
        if kind is shape.verbatim_type or (kind is float is shape.kind and math.isfinite(value)):
            return value
        return getattr(self, shape.form)(value, shape, path)

    def unsupported(self, value: Any, shape: Shape, path: str) -> Any:
        if getattr(shape.kind, "__type_params__", None) or isinstance(shape.kind, TypeVar):
            raise TypeError(
                f"{path}: the generic type {shape.name} cannot be stored as JSON; "
                "use a class or alias without type parameters, or a Pydantic model"
            )
        raise TypeError(
            f"{path}: the type {shape.name} cannot be stored as JSON; "
            "use an id, a dataclass or a Pydantic model"
        )

    def first_match(self, value: Any, union: Shape, path: str) -> tuple[Shape, Any]:
        """Returns the first member of a union that accepts the value, and the converted value."""
        errors = []
        for member in union.arguments:
            try:
                return member, self.convert(value, member, path)
            except (TypeError, ValueError) as error:
                if member.kind is not NoneType:
                    errors.append(error)
        if len(errors) == 1:
            raise errors[0]
        raise TypeError(f"{path}: matches no type of its union ({'; '.join(map(str, errors))})")

    def items(self, values: abc.Collection[Any], array: Shape, path: str) -> list[Any]:
        shapes = array.arguments
        if not array.has_fixed_length:
            shape = shapes[0]
            return [
                value
                if type(value) is shape.verbatim_type
                else self.convert(value, shape, f"{path}[{index}]")
                for index, value in enumerate(values)
            ]
        if len(values) != len(shapes):
            raise ValueError(f"{path}: must have {len(shapes)} items, not {len(values)}")
        return [self.convert(value, shapes[index], f"{path}[{index}]") for index, value in enumerate(values)]

    def mapping(self, value: Any, shape: Shape, path: str) -> abc.Mapping[Any, Any]:
        if not isinstance(value, abc.Mapping):
            raise wrong_type(path, "dict", value)
        (key_shape, item_shape), key_path, item_path = shape.arguments, f"{path} key", f"{path}[...]"
        return {
            self.key(key, key_shape, key_path): self.convert(item, item_shape, item_path)
            for key, item in value.items()
        }

    def typed_dict(self, value: Any, shape: Shape, path: str) -> dict[str, Any]:
        if not isinstance(value, abc.Mapping):
            raise wrong_type(path, f"dict with the fields of {shape.name}", value)
        for name in shape.required_fields:
            if name not in value:
                raise ValueError(f"{path}.{name}: is missing; pass it, or make it optional in {shape.name}")
        fields = {
            name: self.convert(value[name], field, f"{path}.{name}")
            for name, field in shape.fields.items()
            if name in value
        }
        if shape.extra_items:
            for key, item in value.items():
                if not isinstance(key, str):
                    raise wrong_type(f"{path} key", "str", key)
                if key not in fields:
                    fields[key] = self.convert(item, shape.extra_items, f"{path}[...]")
        return fields

    @abstractmethod
    def untyped(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def union(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def choice(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def scalar(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def array(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def key(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def member(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def model(self, value: Any, shape: Shape, path: str) -> Any: ...
    @abstractmethod
    def dataclass(self, value: Any, shape: Shape, path: str) -> Any: ...


class _Encoder(_Converter):
    def untyped(self, value: Any, shape: Shape, path: str) -> Any:
        if is_plain_json(value):
            return value
        if type(value) is object:
            raise wrong_type(path, "value that can be stored as JSON", value)
        # The handler receives the JSON values, so nothing would restore an omitted default.
        return _ENCODER.convert(value, _shape_of_class(type(value)), path)

    def union(self, value: Any, shape: Shape, path: str) -> Any:
        member, data = self.first_match(value, shape, path)
        # JSON does not record the type, so the handler gets the first member that accepts the data.
        if member is not shape.arguments[0] and data is not None:
            stored = data if type(data) is member.verbatim_type else _as_stored(data)
            decoded_as, _ = _TRIAL_DECODER.first_match(stored, shape, path)
            if decoded_as is not member:
                if self is not _ENCODER:
                    # An omitted field may be what tells two models apart.
                    with suppress(TypeError, ValueError):
                        return _ENCODER.union(value, shape, path)
                raise TypeError(
                    f"{path}: the handler would receive this {member.name} as a {decoded_as.name}; "
                    "reorder the union, or give each class a Literal field that tells them apart"
                )
        return data

    def choice(self, value: Any, shape: Shape, path: str) -> Any:
        if not any(type(value) is type(choice) and value == choice for choice in shape.choices):
            raise _not_a_choice(path, shape)
        return self.untyped(value, ANY, path)

    def scalar(self, value: Any, shape: Shape, path: str) -> Any:
        return encode_scalar(value, shape.kind, path)

    def array(self, value: Any, shape: Shape, path: str) -> Any:
        if not isinstance(value, shape.kind) or isinstance(value, str):
            raise wrong_type(path, shape.kind.__name__, value)
        return self.items(value, shape, path)

    def mapping(self, value: Any, shape: Shape, path: str) -> abc.Mapping[Any, Any]:
        if shape.kind is frozendict and not isinstance(value, frozendict):
            raise wrong_type(path, "frozendict", value)
        data = super().mapping(value, shape, path)
        if len(data) < len(value):
            raise ValueError(f"{path}: has two keys that are the same in JSON; use keys of one type")
        return data

    def key(self, value: Any, shape: Shape, path: str) -> Any:
        data = self.convert(value, shape, path)
        return data if isinstance(data, str) else json.dumps(data)

    def member(self, value: Any, shape: Shape, path: str) -> Any:
        if not isinstance(value, shape.kind):
            raise wrong_type(path, shape.name, value)
        return self.untyped(value.value, ANY, path)

    def model(self, value: Any, shape: Shape, path: str) -> Any:
        _require_class(value, shape, path)
        return pydantic.encode(value, path)

    def dataclass(self, value: Any, shape: Shape, path: str) -> Any:
        _require_class(value, shape, path)
        data = {}
        for name, field in shape.fields.items():
            item = getattr(value, name)
            is_verbatim = type(item) is field.verbatim_type
            data[name] = item if is_verbatim else self.convert(item, field, f"{path}.{name}")
        return data

    def typed_dict(self, value: Any, shape: Shape, path: str) -> dict[str, Any]:
        data = super().typed_dict(value, shape, path)
        if len(data) < len(value):
            raise ValueError(f"{path}: has a key that {shape.name} does not declare; declare or remove it")
        return data


class _OmittingEncoder(_Encoder):
    def model(self, value: Any, shape: Shape, path: str) -> Any:
        _require_class(value, shape, path)
        unset = pydantic.unset_defaults(value)
        data = pydantic.encode(value, path, unset or None)
        # With fewer fields, a union can choose another member or none. The whole model may then arrive.
        if unset and not _keeps_values(value, data, shape):
            with suppress(ValueError):
                if _keeps_values(value, whole := pydantic.encode(value, path), shape):
                    return whole
        return data


class _Decoder(_Converter):
    def untyped(self, value: Any, shape: Shape, path: str) -> Any:
        return value

    def union(self, value: Any, shape: Shape, path: str) -> Any:
        return self.first_match(value, shape, path)[1]

    def choice(self, value: Any, shape: Shape, path: str) -> Any:
        for choice in shape.choices:
            data = encode(choice, ANY, path)
            if type(data) is type(value) and data == value:
                return choice
        raise _not_a_choice(path, shape)

    def scalar(self, value: Any, shape: Shape, path: str) -> Any:
        return decode_scalar(value, shape.kind, path)

    def array(self, value: Any, shape: Shape, path: str) -> Any:
        if not isinstance(value, list):
            raise wrong_type(path, "list", value)
        items = self.items(value, shape, path)
        try:
            return ARRAYS[shape.kind](items)
        except TypeError:
            raise TypeError(f"{path}: has an item that arrives unhashable, so it cannot be a set") from None

    def mapping(self, value: Any, shape: Shape, path: str) -> abc.Mapping[Any, Any]:
        items = super().mapping(value, shape, path)
        return frozendict(items) if shape.kind is frozendict else items

    def key(self, value: Any, shape: Shape, path: str) -> Any:
        try:
            return self.convert(value, shape, path)
        except (TypeError, ValueError) as error:
            # JSON keys are strings, so the encoder has serialised any other key.
            try:
                return self.convert(json.loads(value), shape, path)
            except json.JSONDecodeError:
                raise error from None

    def member(self, value: Any, shape: Shape, path: str) -> Any:
        try:
            return shape.kind(value)
        except TypeError, ValueError:
            pass
        # The enum's values may have a type that JSON lacks.
        return self.choice(value, shape, path)

    def model(self, value: Any, shape: Shape, path: str) -> Any:
        return pydantic.decode(value, shape.kind, path)

    def dataclass(self, value: Any, shape: Shape, path: str) -> Any:
        return shape.kind(**self.typed_dict(value, shape, path))


class _TrialDecoder(_Decoder):
    def model(self, value: Any, shape: Shape, path: str) -> Any:
        return pydantic.decode_on_trial(value, shape.kind, path)

    def dataclass(self, value: Any, shape: Shape, path: str) -> Any:
        fields = self.typed_dict(value, shape, path)
        try:
            return shape.kind(**fields)
        except (TypeError, ValueError) as error:
            cause = type(error).__name__
        raise ValueError(f"{path}: building {shape.name} from its stored fields raises {cause}")


_ENCODER, _OMITTING_ENCODER = _Encoder(), _OmittingEncoder()
_DECODER, _TRIAL_DECODER = _Decoder(), _TrialDecoder()


@cache_by_class
def _shape_of_class(kind: type) -> Shape:
    if issubclass(kind, enum.Enum):
        return Shape(kind)
    return Shape(next((base for base in (*SCALARS, *MAPPINGS, *ARRAYS) if issubclass(kind, base)), kind))


def _as_stored(data: object) -> Any:
    return json.loads(json.dumps(data))


def _keeps_values(model: object, data: object, shape: Shape) -> bool:
    try:
        decoded = decode(data, shape)
    except Exception:
        return False
    return not Comparison(encode, compares_set_fields=False).first_change(model, decoded, shape, "")


def _require_class(value: object, shape: Shape, path: str) -> None:
    # An instance of a subclass would lose its type and its additional fields.
    if type(value) is not shape.kind:
        raise wrong_type(path, shape.name, value)


def _not_a_choice(path: str, shape: Shape) -> ValueError:
    return ValueError(f"{path}: must be one of {', '.join(map(repr, shape.choices))}")
