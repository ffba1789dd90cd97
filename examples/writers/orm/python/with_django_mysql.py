"""Places an order with Django, on MySQL or MariaDB: python with_django_mysql.py URL ORDER [--rollback]"""

import sys
from urllib.parse import unquote, urlsplit

import django
import pymysql
from django.conf import settings
from django.db import models, router, transaction

# PyMySQL replaces mysqlclient here, because it needs no compiler.
pymysql.install_as_MySQLdb()

url = urlsplit(sys.argv[1])
database = {
    "ENGINE": "django.db.backends.mysql",
    "HOST": url.hostname,
    "PORT": url.port,
    "USER": url.username,
    "PASSWORD": unquote(url.password or ""),
    "NAME": url.path[1:],
}
settings.configure(DATABASES={"default": database})
django.setup()


class Order(models.Model):
    id = models.CharField(primary_key=True, max_length=50)
    total_cents = models.BigIntegerField()

    class Meta:
        app_label = "shop"
        db_table = "orders"


# docs: begin
class OutboxTask(models.Model):
    seq = models.BigAutoField(primary_key=True)
    aggregate_type = models.TextField()
    aggregate_id = models.TextField()
    event_type = models.TextField()
    payload = models.JSONField()

    class Meta:
        app_label = "shop"
        db_table = "outbox_tasks"
        managed = False


def place_order(order_id, total_cents):
    using = router.db_for_write(Order)
    with transaction.atomic(using=using):
        Order.objects.create(id=order_id, total_cents=total_cents)
        OutboxTask.objects.using(using).create(
            aggregate_type="Order",
            aggregate_id=order_id,
            event_type="OrderCreated",
            payload={"total_cents": total_cents},
        )
    # docs: end


with transaction.atomic():
    place_order(sys.argv[2], 4200)
    transaction.set_rollback("--rollback" in sys.argv[3:])
