"""Converts Pydantic 2 models, without importing Pydantic."""

import dataclasses
import json
import sys
from collections.abc import Iterable
from typing import Any, Literal, get_origin

from ._codec_scalars import loses_time_zone
from ._payload_tree import descendants, field_names, is_model

# Pydantic serialises SecretStr and its relatives as this text.
_MASK = "**********"


def encode(model: Any, path: str, exclude: dict[Any, Any] | None = None) -> Any:
    try:
        data = dump(model, exclude=exclude)
    except UnicodeDecodeError as error:
        error.reason = (
            f"{path} has a bytes field that is not UTF-8; "
            'set ser_json_bytes="base64" and val_json_bytes="base64" in the model_config'
        )
        raise
    if _MASK.encode() in _to_json(data, path):
        _refuse_masked_secrets(model, path, exclude)
    return data


def _refuse_masked_secrets(model: Any, path: str, exclude: dict[Any, Any] | None) -> None:
    for name in [*type(model).model_fields, *(model.model_extra or ())]:
        selection: Any = {"include": None if model.__pydantic_root_model__ else {name}, "exclude": exclude}
        if _MASK in repr(dump(model, **selection)) and has_secret(dump(model, mode="python", **selection)):
            raise ValueError(f"{path}.{name}: Pydantic would store a mask instead of the secret; pass an id")


def has_secret(value: object) -> bool:
    return any(hasattr(each, "get_secret_value") for each in descendants(value))


def alias_fix(value: object) -> str | None:
    """Describes the first required or set field, at any depth, that is read from another key than its own."""
    for each in descendants(value):
        if not is_model(kind := type(each)):
            continue
        reads_names = kind.model_config.get("populate_by_name") or kind.model_config.get("validate_by_name")
        for key, name in field_names(each).items():
            is_read = key in input_keys(each, key) or (reads_names and key == name)
            if not is_read and (name in each.model_fields_set or kind.model_fields[name].is_required()):
                return (
                    f"{kind.__name__}.{name} is stored as {key!r} but read from another key, "
                    f"so use alias, or add {key!r} to its validation_alias with AliasChoices"
                )
    return None


def decode(data: object, kind: Any, path: str) -> Any:
    return _validate(json.dumps(data), kind, path, quotes_validators=True)


def decode_on_trial(data: object, kind: Any, path: str) -> Any:
    return _validate(_to_json(data, path), kind, path, quotes_validators=False)


def _to_json(data: object, path: str) -> bytes:
    """This takes less than half the time of `json.dumps`."""
    try:
        text: bytes = sys.modules["pydantic_core"].to_json(data)
    except ValueError:
        raise ValueError(f"{path}: has an unpaired surrogate, which Pydantic cannot read") from None
    return text


def _validate(text: str | bytes, kind: Any, path: str, *, quotes_validators: bool) -> Any:
    try:
        # Unlike model_validate, this also accepts JSON's form of dates and UUIDs for a strict model.
        return kind.model_validate_json(text)
    except sys.modules["pydantic_core"].ValidationError as error:
        problem = error.errors()[0]
    # Pydantic's exception shows the input, so it must not become the context of this one.
    location = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in problem["loc"])
    is_hidden = not quotes_validators and problem["type"] in ("value_error", "assertion_error")
    raise ValueError(f"{path}{location}: {'a validator rejects it' if is_hidden else problem['msg']}")


def encode_fields(model: Any, keys: list[str]) -> dict[str, Any]:
    """Returns the JSON values of some fields. A field that cannot be serialised is missing."""
    names = field_names(model)
    try:
        data = dump(model, include={names[key] for key in keys}) if keys else {}
        return {key: data[key] for key in keys if key in data}
    except Exception:
        # Defaults can be any object, and custom serialisers can raise anything.
        return {}


def input_keys(model: Any, key: str) -> list[str]:
    """Returns the keys from which the model reads the field that it serialises as `key`."""
    name = field_names(model)[key]
    alias = type(model).model_fields[name].validation_alias or name
    return [each for each in getattr(alias, "choices", [alias]) if isinstance(each, str)]


def as_input(model: Any, fields: dict[str, Any]) -> dict[str, Any]:
    """Renames serialised fields for validation. A field that has only an AliasPath is left out."""
    return {alias: value for key, value in fields.items() for alias in input_keys(model, key)[:1]}


def decode_field(model: Any, key: str, stored: object, data: dict[str, Any]) -> Any:
    """Decodes one field along with the model's other `data`. Validators can reject it, but not convert it."""
    kind, name = type(model), field_names(model)[key]
    decoded = decode(data | as_input(model, {key: stored}), kind, kind.__name__)
    if encode_fields(decoded, [key]) == {key: stored}:
        return getattr(decoded, name)
    plain = sys.modules["pydantic"].RootModel[kind.model_fields[name].annotation]
    return decode(stored, plain, f"{kind.__name__}.{name}").root


def is_same(value: Any, decoded: Any) -> bool:
    """Unlike `==`, this notices a lost time zone, and does not raise for values such as NumPy arrays."""
    try:
        return bool(value == decoded) and _time_zones(value) == _time_zones(decoded)
    except Exception:
        return False


def _time_zones(value: object) -> list[object]:
    return [each.tzinfo for each in descendants(value) if loses_time_zone(each)]


def dump(model: Any, mode: str = "json", **selection: object) -> Any:
    # Pydantic's warnings would show values. Decoding finds the same mistakes.
    return model.model_dump(mode=mode, by_alias=True, round_trip=True, warnings=False, **selection)


def unset_defaults(value: Any) -> dict[Any, Any]:
    """Returns Pydantic's `exclude` for the unset fields at any depth whose defaults restore their values."""
    excluded: dict[Any, Any] = {}
    if is_model(type(value)):
        if value.__pydantic_root_model__:
            return unset_defaults(value.root)
        for name, field in type(value).model_fields.items():
            # A union needs a Literal to choose its member. Another factory may return a new value each time.
            is_constant = field.default_factory in (None, list, dict, set, tuple, frozenset)
            if name in value.model_fields_set or not is_constant or get_origin(field.annotation) is Literal:
                continue
            if getattr(value, name, None) == field.get_default(call_default_factory=True):
                excluded[name] = True
    for key, item in _children(value):
        if key not in excluded and (nested := unset_defaults(item)):
            excluded[key] = nested
    return excluded


def _children(value: Any) -> Iterable[tuple[Any, Any]]:
    if isinstance(value, list | tuple):
        return enumerate(value)
    if is_model(type(value)) or dataclasses.is_dataclass(value):
        value = getattr(value, "__dict__", {})
    return value.items() if isinstance(value, dict | frozendict) else ()
