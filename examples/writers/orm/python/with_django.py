"""Places an order with Django, on PostgreSQL or SQLite: python with_django.py URL ORDER [--rollback]"""

import sys
from urllib.parse import urlsplit
from uuid import uuid7

import django
from django.conf import settings
from django.db import models, router, transaction


def database(url):
    place = urlsplit(url)
    if place.scheme == "sqlite":
        return {"ENGINE": "django.db.backends.sqlite3", "NAME": place.path}
    return {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": place.hostname,
        "PORT": place.port,
        "USER": place.username,
        "PASSWORD": place.password,
        "NAME": place.path[1:],
    }


settings.configure(DATABASES={"default": database(sys.argv[1])})
django.setup()


class EventId(models.UUIDField):
    """A UUID with its hyphens on SQLite too, where Django leaves them out and the table refuses that."""

    def get_db_prep_value(self, value, connection, prepared=False):
        value = self.to_python(value)
        return value if value is None or connection.features.has_native_uuid_field else str(value)


class Order(models.Model):
    id = models.CharField(primary_key=True, max_length=50)
    total_cents = models.BigIntegerField()

    class Meta:
        app_label = "shop"
        db_table = "orders"


class OutboxTask(models.Model):
    """Only what is written."""

    id = EventId(primary_key=True, default=uuid7, editable=False)
    aggregate_type = models.TextField()
    aggregate_id = models.TextField()
    event_type = models.TextField(null=True)
    payload = models.JSONField(null=True)
    headers = models.JSONField(null=True)

    class Meta:
        app_label = "shop"
        db_table = "outbox_tasks"
        managed = False  # its migrations are the outbox's own


def place_order(using, order_id, total_cents):
    """Inserts the order and tells of it, in the transaction at hand."""
    Order.objects.create(id=order_id, total_cents=total_cents)
    event = OutboxTask.objects.using(using).create(
        aggregate_type="Order",
        aggregate_id=order_id,
        event_type="OrderCreated",
        payload={"total_cents": total_cents},
    )
    return event.id


def main(order_id, rollback):
    using = router.db_for_write(Order)
    with transaction.atomic(using=using):
        print("enqueued", place_order(using, order_id, 4200))
        transaction.set_rollback(rollback, using=using)
    if rollback:
        print("rolled back")


main(sys.argv[2], "--rollback" in sys.argv[3:])
