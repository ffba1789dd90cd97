"""Converts Pydantic 2 models, without importing Pydantic."""

import json
import sys
from typing import Any

# Pydantic serialises SecretStr and its relatives as this text.
_MASK = "**********"


def is_model(kind: type) -> bool:
    return hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_validate_json")


def encode(model: Any, path: str) -> Any:
    # The warnings would show values. Decoding finds the same mistakes.
    data = model.model_dump(mode="json", by_alias=True, round_trip=True, warnings=False)
    # A model can become invalid after it was created, and its aliases can differ between the directions.
    decoded = decode(data, type(model), path)
    for name in type(model).model_fields:
        if getattr(decoded, name) != getattr(model, name):
            stored = model.model_dump_json(include={name}, warnings=False)
            if _MASK in stored:
                raise ValueError(
                    f"{path}.{name}: Pydantic would store a mask instead of the secret; pass an id"
                )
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
