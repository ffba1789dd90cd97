"""Converts Pydantic 2 models, without importing Pydantic."""

import dataclasses
import json
import sys
from collections.abc import Iterable
from typing import Any, Literal, get_origin

from ._warn import warn_changed

# Pydantic serialises SecretStr and its relatives as this text.
_MASK = "**********"

_CAUSES = (
    "of a validator that runs again, an exclusion, a subclass, differing aliases or a missing annotation"
)


def is_model(kind: type) -> bool:
    return hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_validate_json")


def encode(model: Any, path: str, *, arrives_as_model: bool) -> Any:
    """A model that will be decoded leaves out its unset fields, so that they are still unset on arrival."""
    unset = _unset_defaults(model) if arrives_as_model else {}
    results = []
    # With fewer fields, a union can choose another member. The whole model is then the better form.
    for exclude in [unset, None] if unset else [None]:
        # Pydantic's warnings would show values. Decoding finds the same mistakes.
        data = model.model_dump(mode="json", by_alias=True, round_trip=True, warnings=False, exclude=exclude)
        # A model can become invalid after it was created, and its aliases can differ between the directions.
        decoded = decode(data, type(model), path)
        names = [*type(model).model_fields, *(model.model_extra or ())]
        changed = [name for name in names if getattr(decoded, name, None) != getattr(model, name)]
        results.append((changed, data))
        if not changed:
            break
    changed, data = min(results, key=lambda result: len(result[0]))
    for name in changed:
        if _MASK in model.model_dump_json(include={name}, warnings=False):
            raise ValueError(f"{path}.{name}: Pydantic would store a mask instead of the secret; pass an id")
    if arrives_as_model:
        for name in changed:
            warn_changed(f"{path}.{name}", _CAUSES)
    return data


def decode(data: object, kind: Any, path: str) -> Any:
    try:
        # Unlike model_validate, this also accepts JSON's form of dates and UUIDs for a strict model.
        return kind.model_validate_json(json.dumps(data))
    except sys.modules["pydantic_core"].ValidationError as error:
        problem = error.errors()[0]
    # Pydantic's exception shows the input, so it must not become the context of this one.
    location = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in problem["loc"])
    raise ValueError(f"{path}{location}: {problem['msg']}")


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
