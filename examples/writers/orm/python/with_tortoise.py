"""Places an order with Tortoise 1, on PostgreSQL or SQLite: python with_tortoise.py URL ORDER [--rollback]"""

import sys
from uuid import uuid7

from tortoise import Tortoise, fields, run_async
from tortoise.models import Model
from tortoise.transactions import in_transaction


class Order(Model):
    id = fields.CharField(50, primary_key=True)
    total_cents = fields.BigIntField()

    class Meta:
        table = "orders"


class OutboxTask(Model):
    """Only what is written."""

    id = fields.UUIDField(primary_key=True, default=uuid7)
    aggregate_type = fields.TextField()
    aggregate_id = fields.TextField()
    event_type = fields.TextField(null=True)
    payload = fields.JSONField(null=True)

    class Meta:
        table = "outbox_tasks"


async def place_order(order_id, total_cents):
    """Inserts the order and tells of it, in the transaction at hand."""
    await Order.create(id=order_id, total_cents=total_cents)
    event = await OutboxTask.create(
        aggregate_type="Order",
        aggregate_id=order_id,
        event_type="OrderCreated",
        payload={"total_cents": total_cents},
    )
    return event.id


class RolledBack(Exception):
    pass


async def main(url, order_id, rollback):
    await Tortoise.init(db_url=url, modules={"models": [__name__]})
    try:
        async with in_transaction():
            print("enqueued", await place_order(order_id, 4200))
            if rollback:
                raise RolledBack
    except RolledBack:
        print("rolled back")


run_async(main(sys.argv[1], sys.argv[2], "--rollback" in sys.argv[3:]))
