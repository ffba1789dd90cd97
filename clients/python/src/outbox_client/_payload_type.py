"""Stores a job's payload, and refuses one that its handler would not receive as it is."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from . import _codec as codec
from ._codec_pydantic import alias_fix
from ._comparison import Comparison
from ._payload_tree import has_unset_fields
from ._shape import Shape
from ._unset_header import Record
from ._unset_record import record_unset
from ._unset_restore import decode_with_unset

_REBUILD_FIX = "a worker builds the payload again from its JSON, so its class must accept its own values"


class PayloadType:
    def __init__(self, annotation: Any) -> None:
        self.shape = Shape(annotation)

    def encode(self, value: object, field: str = "payload") -> tuple[Any, Record]:
        """Returns the JSON value, and the record for the header with the unset fields."""
        if not self.shape.can_change:
            return codec.encode(value, self.shape, field), {}
        with _refusing_other_errors(field):
            has_unset = "pydantic" in sys.modules and has_unset_fields(value)
            data = codec.encode(value, self.shape, field, omits_defaults=has_unset)
            decode = partial(codec.decode_on_trial, shape=self.shape, field=field)
            try:
                received = decode(data)
                if record := record_unset(value, data, received) if has_unset else {}:
                    received = decode_with_unset(data, decode, record)
            except (TypeError, ValueError) as error:
                raise ValueError(f"{error}; {alias_fix(value) or _REBUILD_FIX}") from None
            if change := Comparison(codec.encode).first_change(value, received, self.shape, field):
                fix = alias_fix(value)
                raise ValueError(f"{change.partition(';')[0]}; {fix}" if fix else change)
        return data, record

    def decode(self, data: object, record: Record) -> Any:
        return decode_with_unset(data, partial(codec.decode, shape=self.shape), record)


@contextmanager
def _refusing_other_errors(field: str) -> Iterator[None]:
    """The application's validators can raise anything, and their messages can contain values."""
    try:
        yield
    except TypeError, ValueError:
        raise
    except RecursionError:
        raise codec.nested_too_deeply(field) from None
    except Exception as error:
        raise ValueError(f"{field}: its class raises {type(error).__name__}; {_REBUILD_FIX}") from None
