from django.db import connection, transaction

from .jobs import Receipt, send_receipt
from .models import Order


@transaction.atomic
def place_order(email: str) -> Order:
    """Stores the order and its job in one transaction, so that neither exists without the other."""
    order = Order.objects.create(email=email)
    send_receipt.enqueue(connection, Receipt(order_id=order.pk))
    return order
