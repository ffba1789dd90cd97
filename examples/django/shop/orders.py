from django.db import connections, router, transaction

from .jobs import Receipt, send_receipt
from .models import Order


def place_order(email: str) -> Order:
    """Stores the order and its job in one transaction, so that neither exists without the other."""
    using = router.db_for_write(Order)
    with transaction.atomic(using=using):
        order = Order.objects.create(email=email)
        send_receipt.enqueue(connections[using], Receipt(order_id=order.pk))
    return order
