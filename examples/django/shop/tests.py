# ruff: noqa: PT009, PT027
from django.core import mail
from django.db import connections, router, transaction
from django.test import TestCase, TransactionTestCase

from outbox_client import testing
from outbox_client.django import outbox

from .models import Order
from .orders import place_order

using = router.db_for_write(Order)


class ReceiptTests(TestCase):
    def test_an_order_sends_a_receipt(self):
        order = place_order("a@example.org")
        [job] = testing.enqueued(connections[using])
        self.assertEqual(job.payload, {"order_id": order.pk})

        testing.drain(outbox, connections[using])

        self.assertEqual([message.to for message in mail.outbox], [["a@example.org"]])


class CommitTests(TransactionTestCase):
    def setUp(self):
        # Django empties only the tables of models after each test.
        self.addCleanup(testing.reset, connections[using])

    def test_a_committed_order_has_a_job(self):
        place_order("a@example.org")
        self.assertEqual(len(testing.enqueued(connections[using])), 1)

    def test_a_rolled_back_order_has_no_job(self):
        with self.assertRaises(RuntimeError), transaction.atomic(using=using):
            place_order("a@example.org")
            raise RuntimeError("the payment was declined")
        self.assertEqual(testing.enqueued(connections[using]), [])
