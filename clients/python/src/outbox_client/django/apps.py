from django.apps import AppConfig
from django.core import checks

from ._checks import check_settings, check_sqlite
from ._database import APP_LABEL


class OutboxConfig(AppConfig):
    name = "outbox_client.django"
    label = APP_LABEL
    verbose_name = "Outbox"

    def ready(self) -> None:
        checks.register(check_settings)
        checks.register(check_sqlite)
