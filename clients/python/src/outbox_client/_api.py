"""A client for the relay's worker API."""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import quote

from ._connection import NETWORK_ERRORS, REQUEST_TIMEOUT, Connection
from ._decode import decode_response

MAX_JOBS_PER_CLAIM = 100
MAX_ITEMS_PER_REPORT = 1000

CLAIM_WAIT = 30

_FIXES = {
    401: "pass a token from the relay's workers.token_file",
    404: "check the URL, and add the queue to workers.queues or set workers = true for it "
    "in the relay's configuration",
}
_MISSING_TOKEN_FIX = "a relay serves its worker API only with workers.token_file, so set it and pass a token"
_DEFAULT_FIX = "check that the URL is the address of the relay's worker API; redirects are not followed"


class WorkerError(Exception):
    """The worker cannot start or continue, or it stopped without recording every outcome."""


class Unavailable(Exception):
    """A request failed, but may succeed if it is repeated."""


class Api(Connection):
    def claim(self, queue: str, fields: dict[str, object], wait: int) -> tuple[list[dict[str, Any]], bool]:
        """Returns the jobs, and whether the queue is holding back ready jobs, for example under a limit."""
        path, body = f"/v1/queues/{quote(queue, safe='')}/claim", {**fields, "wait_seconds": wait}
        response = self._post(path, json.dumps(body), CLAIM_WAIT + REQUEST_TIMEOUT, "jobs")
        return response["jobs"], "held_back" in response

    def report(
        self, action: str, items: Sequence[Mapping[str, object]], timeout: float = REQUEST_TIMEOUT
    ) -> dict[str, str]:
        """Returns the status of each token."""
        return _statuses(self._post(f"/v1/jobs/{action}", json.dumps({"jobs": items}), timeout, "results"))

    def ack_and_claim(
        self, items: Sequence[Mapping[str, object]], claim: Mapping[str, object]
    ) -> tuple[dict[str, str], list[dict[str, Any]]]:
        """Returns the status of each token, and the claimed jobs."""
        acks = json.dumps({"jobs": items})
        body = f'{acks[:-1]}, "claim": {json.dumps(claim)}}}'
        response = self._post("/v1/jobs/ack", body, REQUEST_TIMEOUT, "results", retry_body=acks)
        return _statuses(response), response.get("jobs", [])

    def _post(self, path: str, body: str, timeout: float, key: str, retry_body: str = "") -> dict[str, Any]:
        """Returns the response, which has a list under `key`."""
        try:
            status, text = self.request("POST", path, body.encode(), timeout, retry_body.encode())
        except NETWORK_ERRORS as error:
            fix = "" if self._relay.token else f"; {_MISSING_TOKEN_FIX}"
            cause = f"failed: {type(error).__name__}: {error}{fix}"
            raise Unavailable(self._describe(path, cause)) from None
        with suppress(LookupError, RecursionError, TypeError, ValueError):
            if status == 200 and isinstance((response := decode_response(text))[key], list):
                self._relay.has_accepted_a_request = True
                return dict(response)
        message = _relay_error(text)
        cause = f"returned HTTP {status}" + (f" ({message})" if message else "")
        # Once the URL has proved to be right, a foreign response comes from a proxy that has lost its relay.
        if status >= 500 or status in (408, 429) or (not message and self._relay.has_accepted_a_request):
            raise Unavailable(self._describe(path, cause))
        raise WorkerError(self._describe(path, f"{cause}; {_FIXES.get(status, _DEFAULT_FIX)}"))

    def _describe(self, path: str, cause: str) -> str:
        address, token = self._relay.address, self._relay.token
        if token:
            cause = cause.replace(token, "[token]")
        return f"POST {address.url if address else ''}{path} {cause}"


def _statuses(response: dict[str, Any]) -> dict[str, str]:
    return {result["token"]: result["status"] for result in response["results"]}


def _relay_error(text: str) -> str | None:
    """Returns the message of the relay's error body. Some gateways send a similar one with a numeric code."""
    with suppress(AttributeError, LookupError, RecursionError, TypeError, ValueError):
        error = json.loads(text)["error"]
        if isinstance(error.get("code", ""), str):
            return str(error["message"])
    return None
