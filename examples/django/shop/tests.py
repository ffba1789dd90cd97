# ruff: noqa: PT009, PT027
from django.core import mail
from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase

from outbox_client import testing
from outbox_client.django import outbox

from .orders import place_order


class ReceiptTests(TestCase):
    def test_an_order_sends_a_receipt(self):
        order = place_order("a@example.org")
        self.assertEqual([job.payload for job in testing.enqueued(connection)], [{"order_id": order.pk}])

        testing.drain(outbox, connection)

        self.assertEqual([message.to for message in mail.outbox], [["a@example.org"]])


class CommitTests(TransactionTestCase):
    def setUp(self):
        # Django empties only the tables of models after each test.
        self.addCleanup(testing.reset, connection)

    def test_a_committed_order_has_a_job(self):
        place_order("a@example.org")
        self.assertEqual(len(testing.enqueued(connection)), 1)

    def test_a_rolled_back_order_has_no_job(self):
        with self.assertRaises(RuntimeError), transaction.atomic():
            place_order("a@example.org")
            raise RuntimeError("the payment was declined")
        self.assertEqual(testing.enqueued(connection), [])
