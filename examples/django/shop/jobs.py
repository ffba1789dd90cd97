from dataclasses import dataclass

from django.core.mail import send_mail

from outbox_client.django import outbox

from .models import Order


@dataclass
class Receipt:
    order_id: int


@outbox.job(queue="mail")
def send_receipt(args: Receipt) -> None:
    order = Order.objects.get(pk=args.order_id)
    # A job can run more than once.
    if not order.receipt_sent:
        send_mail(f"Receipt for order {order.pk}", "Thank you!", None, [order.email])
        order.receipt_sent = True
        order.save(update_fields=["receipt_sent"])
