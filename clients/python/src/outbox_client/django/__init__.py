"""A Django app. Add `outbox_client.django` to INSTALLED_APPS, and define jobs with `outbox`."""

from ._outbox import outbox
from ._sources import tenant_alias

__all__ = ["outbox", "tenant_alias"]
