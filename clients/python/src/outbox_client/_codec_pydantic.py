"""Converts Pydantic 2 models, without importing Pydantic."""

import dataclasses
import json
import sys
from collections.abc import Iterable
from typing import Any, Literal, get_origin

from ._codec_scalars import loses_time_zone
from ._payload_tree import descendants, field_names, is_model
from ._warn import warn_changed

# Pydantic serialises SecretStr and its relatives as this text.
_MASK = "**********"

_CAUSES = (
    "of a validator that runs again, an exclusion, a subclass, differing aliases, a missing annotation "
    "or data that JSON does not keep"
)


def encode(model: Any, path: str, *, arrives_as_model: bool, omits_defaults: bool) -> Any:
    """Omitted defaults stay unset even in a worker that does not read the header with the unset fields."""
    unset = _unset_defaults(model) if omits_defaults else {}
    names = [*type(model).model_fields, *(model.model_extra or ())]
    results, errors = [], []
    # With fewer fields, a union can choose another member or none. The whole model is then the better form.
    for exclude in [unset, None] if unset else [None]:
        try:
            data = _dump(model, exclude=exclude)
        except UnicodeDecodeError as error:
            error.reason = (
                f"{path} has a bytes field that is not UTF-8; "
                'set ser_json_bytes="base64" and val_json_bytes="base64" in the model_config'
            )
            raise
        # A model can become invalid after it was created, and its aliases can differ between the directions.
        try:
            decoded = decode(data, type(model), path)
        except ValueError as error:
            errors.append(error)
            continue
        changed = [name for name in names if getattr(decoded, name, None) != getattr(model, name)]
        results.append((changed, data, decoded))
        if not changed:
            break
    if not results:
        raise ValueError(f"{errors[0]}{_alias_fix(model)}")
    changed, data, decoded = min(results, key=lambda result: len(result[0]))
    for name in changed:
        if _MASK in model.model_dump_json(include={name}, warnings=False):
            raise ValueError(f"{path}.{name}: Pydantic would store a mask instead of the secret; pass an id")
    if arrives_as_model:
        for name in names:
            if not is_same(getattr(model, name), getattr(decoded, name, None)):
                warn_changed(f"{path}.{name}", _CAUSES)
        _warn_if_private_state_is_lost(model, decoded, data, path)
    return data


def _alias_fix(model: Any) -> str:
    """Describes the first required field, at any depth, that is not read from the key that stores it."""
    for each in descendants(model):
        if not is_model(kind := type(each)):
            continue
        reads_names = kind.model_config.get("populate_by_name") or kind.model_config.get("validate_by_name")
        for key, name in field_names(each).items():
            is_read = key in input_keys(each, key) or (reads_names and key == name)
            if not is_read and kind.model_fields[name].is_required():
                return (
                    f"; {kind.__name__}.{name} is stored as {key!r} but read from another key, "
                    f"so use alias, or add {key!r} to its validation_alias with AliasChoices"
                )
    return ""


def _warn_if_private_state_is_lost(model: Any, decoded: Any, data: object, path: str) -> None:
    for name, value in (model.__pydantic_private__ or {}).items():
        if is_same(value, received := getattr(decoded, name, None)):
            continue
        # An object that each instance creates for itself, such as a lock, has no value to lose.
        has_only_identity = type(value) is type(received) and value.__class__.__eq__ is object.__eq__
        if not has_only_identity or received is getattr(decode(data, type(model), path), name):
            warn_changed(f"{path}.{name}", "private attributes are not stored", "make it a field")


def decode(data: object, kind: Any, path: str) -> Any:
    try:
        # Unlike model_validate, this also accepts JSON's form of dates and UUIDs for a strict model.
        return kind.model_validate_json(json.dumps(data))
    except sys.modules["pydantic_core"].ValidationError as error:
        problem = error.errors()[0]
    # Pydantic's exception shows the input, so it must not become the context of this one.
    location = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in problem["loc"])
    raise ValueError(f"{path}{location}: {problem['msg']}")


def encode_fields(model: Any, keys: list[str]) -> dict[str, Any]:
    """Returns the JSON values of some fields. A field that cannot be serialised is missing."""
    names = field_names(model)
    try:
        data = _dump(model, include={names[key] for key in keys}) if keys else {}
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


def _dump(model: Any, **selection: object) -> Any:
    # Pydantic's warnings would show values. Decoding finds the same mistakes.
    return model.model_dump(mode="json", by_alias=True, round_trip=True, warnings=False, **selection)


def _unset_defaults(value: Any) -> dict[Any, Any]:
    """Returns Pydantic's `exclude` for the unset fields at any depth whose defaults restore their values."""
    excluded: dict[Any, Any] = {}
    if is_model(type(value)):
        if value.__pydantic_root_model__:
            return _unset_defaults(value.root)
        for name, field in type(value).model_fields.items():
            # A union needs a Literal to choose its member. Another factory may return a new value each time.
            is_constant = field.default_factory in (None, list, dict, set, tuple, frozenset)
            if name in value.model_fields_set or not is_constant or get_origin(field.annotation) is Literal:
                continue
            if getattr(value, name, None) == field.get_default(call_default_factory=True):
                excluded[name] = True
    for key, item in _children(value):
        if key not in excluded and (nested := _unset_defaults(item)):
            excluded[key] = nested
    return excluded


def _children(value: Any) -> Iterable[tuple[Any, Any]]:
    if isinstance(value, list | tuple):
        return enumerate(value)
    if is_model(type(value)) or dataclasses.is_dataclass(value):
        value = getattr(value, "__dict__", {})
    return value.items() if isinstance(value, dict) else ()
