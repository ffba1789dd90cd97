"""Places an order with Peewee 4, on PostgreSQL or SQLite: python with_peewee.py URL ORDER [--rollback]"""

import json
import sys
from uuid import uuid7

from peewee import BigIntegerField, Model, TextField
from playhouse.db_url import connect

db = connect(sys.argv[1])


class JSONText(TextField):
    field_type = "JSON"

    def db_value(self, value):
        return None if value is None else json.dumps(value)


class Order(Model):
    id = TextField(primary_key=True)
    total_cents = BigIntegerField()

    class Meta:
        database = db
        table_name = "orders"


class OutboxTask(Model):
    """Only what is written."""

    # Text, not UUIDField: on SQLite that one leaves out the hyphens, which the table refuses.
    id = TextField(primary_key=True, default=lambda: str(uuid7()))
    aggregate_type = TextField()
    aggregate_id = TextField()
    event_type = TextField(null=True)
    payload = JSONText(null=True)

    class Meta:
        database = db
        table_name = "outbox_tasks"


def place_order(order_id, total_cents):
    """Inserts the order and tells of it, in the transaction at hand."""
    # create, not save: save with an id is an UPDATE, which finds no row and says nothing.
    Order.create(id=order_id, total_cents=total_cents)
    event = OutboxTask.create(
        aggregate_type="Order",
        aggregate_id=order_id,
        event_type="OrderCreated",
        payload={"total_cents": total_cents},
    )
    return event.id


def main(order_id, rollback):
    with db.atomic() as transaction:
        print("enqueued", place_order(order_id, 4200))
        if rollback:
            transaction.rollback()
            print("rolled back")


main(sys.argv[2], "--rollback" in sys.argv[3:])
