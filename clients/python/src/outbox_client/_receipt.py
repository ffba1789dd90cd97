"""Converts between a job's result and its receipt, which is the text that the database stores."""

import json
from collections.abc import Callable
from dataclasses import dataclass

type EncodeResult = Callable[[object], str]

_MAX_RESULT_BYTES = 64 * 1024

# No JSON text starts like this. The stores write it too.
_NOT_STORED = "result not stored: "


@dataclass(frozen=True)
class NotStored:
    """Takes the place of a result that was too large or not JSON."""

    cause: str

    def error(self) -> ValueError:
        return ValueError(f"the job succeeded, but its result was not stored: {self.cause}")


def to_json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def to_receipt(result: object, encode: EncodeResult | None) -> str | None:
    """Never raises, because a result that cannot be stored must not make a finished job run again."""
    if result is None or encode is None:
        return None
    try:
        text = encode(result)
        size = len(text.encode())
    except Exception as error:
        # The exception's message may contain the result.
        cause = f"{type(error).__name__} while encoding a {type(result).__name__}; return a JSON value"
    else:
        if size <= _MAX_RESULT_BYTES:
            return text
        cause = f"it has {size} bytes, at most {_MAX_RESULT_BYTES} are allowed; return a reference instead"
    return _NOT_STORED + cause


def not_stored(receipt: str | None) -> NotStored | None:
    if receipt is None or not receipt.startswith(_NOT_STORED):
        return None
    return NotStored(receipt.removeprefix(_NOT_STORED))
