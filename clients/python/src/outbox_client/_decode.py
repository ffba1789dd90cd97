"""Decodes the relay's responses."""

import json
import re
from typing import Any

_TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"\s*:?|[\[\]{},]')

# The nesting depth of a job's fields in {"jobs": [{...}]}.
_JOB_DEPTH = 3


def decode_response(text: str) -> Any:
    """A job whose payload Python cannot decode gets `payload_error` instead of `payload`.

    Python rejects valid JSON that is deeply nested or has very long integers. Such a payload must fail only
    its own job, not the other jobs in the response.
    """
    try:
        return json.loads(text)
    except RecursionError, ValueError:
        pass
    parts: list[str] = []
    depth = copied = 0
    key = None
    for token in _TOKEN.finditer(text):
        if depth == _JOB_DEPTH and token[0] == '"payload":':
            key = token
        elif depth == _JOB_DEPTH and key and token[0] in ",}":
            parts += [text[copied : key.start()], '"payload_text":']
            parts.append(json.dumps(text[key.end() : token.start()]))
            copied, key = token.start(), None
        depth += (token[0] in "[{") - (token[0] in "]}")
    response = json.loads("".join(parts) + text[copied:])
    for job in response["jobs"]:
        try:
            job["payload"] = json.loads(job.pop("payload_text", "null"))
        except (RecursionError, ValueError) as error:
            job["payload_error"] = str(error)
    return response
