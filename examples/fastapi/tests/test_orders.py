"""Tests a job without a worker, in a transaction that is never committed."""

import unittest
from contextlib import nullcontext
from unittest.mock import patch

import asyncpg
from shop import db
from shop.jobs import app
from shop.web import NewOrder, place_order

from outbox_client import testing


class OrderTest(unittest.IsolatedAsyncioTestCase):
    async def test_an_order_gets_a_receipt(self):
        conn = await asyncpg.connect(db.URL)
        self.addAsyncCleanup(conn.close)
        await conn.transaction().start()
        await testing.reset_async(conn)

        with patch.object(db, "transaction", lambda: nullcontext(conn)):
            await place_order(NewOrder(email="a@example.org"))
            assert [job.event_type for job in await testing.enqueued_async(conn)] == ["send_receipt"]

            [job] = await testing.drain_async(app, conn)

        assert (job.state, job.result) == ("completed", "sent to a@example.org")
