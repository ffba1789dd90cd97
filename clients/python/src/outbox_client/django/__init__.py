"""A Django app. Add `outbox_client.django` to INSTALLED_APPS, and define jobs with `outbox`."""

from ._outbox import outbox

__all__ = ["outbox"]
