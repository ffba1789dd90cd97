"""The header in which a job definition records what the producer has not set.

The payload cannot hold this, because a worker in another language takes every stored field as set.
Stored jobs have the header, so its format can only gain keys.
"""

import base64
import json
import zlib
from collections.abc import Mapping
from typing import Any, TypedDict

from . import _validate as validate

NAME = validate.UNSET_HEADER


class Node(TypedDict, total=False):
    """Describes one object or array of the payload. Fields are named by their JSON keys."""

    # The unset fields of a model that the payload omits, with their JSON values.
    defaults: dict[str, Any]
    # The other unset fields of a model.
    unset: list[str]
    fields: dict[str, Node]
    # A single node applies to every item. The keys of a dict can be private, so only their order is used.
    items: list[Node]


class Record(TypedDict, total=False):
    # The job's type. A worker in another language can copy a job's headers to the jobs that it enqueues.
    type: str
    # The whole payload was omitted, and JSON cannot represent the parameter's default.
    omitted: bool
    root: Node
    # For each name in any `unset`, a checksum of the stored values, which reveals an edit.
    checksums: dict[str, int]


def application_headers(headers: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name != NAME}


def add(headers: object, record: Record, job_type: str, path: str) -> dict[str, str]:
    """Returns the headers to store."""
    given = {} if headers is None else application_headers(validate.headers(headers))
    if not record:
        return given
    text = json.dumps({"type": job_type, **record}, separators=(",", ":"))
    if len(text) > validate.MAX_HEADER_VALUE_BYTES:
        text = base64.b64encode(zlib.compress(text.encode())).decode()
    if len(text) > validate.MAX_UNSET_HEADER_BYTES:
        raise ValueError(
            f"{path}: its unset fields need {len(text)} bytes in the header {NAME}, at most "
            f"{validate.MAX_UNSET_HEADER_BYTES} are allowed; set those fields, or enqueue less data"
        )
    if len(given) == validate.MAX_HEADERS:
        raise ValueError(
            f"headers: {len(given)} headers leave no room for {NAME}, which records the payload's unset "
            "fields; pass one header fewer, or set those fields"
        )
    return {**given, NAME: text}


def parse(text: str | None, job_type: str) -> Record:
    if text is None:
        return {}
    try:
        record: Record = json.loads(text if text.startswith("{") else zlib.decompress(base64.b64decode(text)))
        return record if record["type"] == job_type else {}
    except KeyError, TypeError, ValueError, zlib.error:
        raise invalid() from None


def invalid() -> ValueError:
    return ValueError(f"payload: the header {NAME} is invalid; remove it to use the worker's defaults")
