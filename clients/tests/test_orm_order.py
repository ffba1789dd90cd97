"""A key's events follow its row's history, although SQLAlchemy inserts an event before it updates the row."""

import json
import re
import sys
from contextlib import closing

import pymysql
import pytest
from pymysql.constants import CLIENT, ER

from servers import ROOT

# SQLAlchemy flushes unrelated classes in the order of their names.
WITHOUT_FLUSH = """
import sys, uuid
from sqlalchemy import JSON, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

class Base(DeclarativeBase):
    pass

class Event(Base):
    __tablename__ = "outbox_tasks"
    id: Mapped[uuid.UUID] = mapped_column(primary_key=True, default=uuid.uuid4)
    aggregate_type: Mapped[str]
    aggregate_id: Mapped[str]
    payload: Mapped[dict] = mapped_column(JSON)

class Order(Base):
    __tablename__ = "orders"
    id: Mapped[str] = mapped_column(primary_key=True)
    total_cents: Mapped[int]

with Session(create_engine(sys.argv[1])) as session, session.begin():
    session.get_one(Order, "101").total_cents = 5000
    session.add(Event(aggregate_type="Order", aggregate_id="101", payload={"total_cents": 5000}))
"""

ORDERS = (
    "CREATE TABLE orders (id varchar(50) PRIMARY KEY, total_cents int); INSERT INTO orders VALUES ('101', 0)"
)
UPDATE = "UPDATE orders SET total_cents = 4200 WHERE id = '101'"
INSERT = """INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload)
    VALUES ('Order', '101', '{"total_cents": 4200}')"""


def test_on_postgresql_sqlalchemy_needs_no_flush(create_outbox, start):
    outbox = create_outbox("postgres", schema=None)
    outbox.query(ORDERS)
    with outbox.connect() as first:
        first.execute(UPDATE)
        second = start([sys.executable, "-c", WITHOUT_FLUSH, outbox.url.replace(":", "+psycopg:", 1)])
        second.wait_until(lambda: outbox.query("SELECT 1 FROM pg_locks WHERE NOT granted"))
        # The second writer has already inserted its event.
        assert outbox.query("SELECT is_called FROM outbox_tasks_seq_seq") == [(True,)]
        first.execute(INSERT)
    assert second.wait() == 0

    with open(outbox.directory / "outbox.toml", "a") as config:
        config.write('queues.default.sink = "out"\nsinks.out = { type = "file", path = "events.jsonl" }')
    outbox.run("run", "--once")
    events = map(json.loads, (outbox.directory / "events.jsonl").read_text().splitlines())
    assert [event["payload"]["total_cents"] for event in events] == [4200, 5000]
    assert outbox.query("SELECT total_cents FROM orders") == [(5000,)]


@pytest.fixture
def source(mysql_source):
    """Returns the URL of a MySQL source, and a cursor for each of two connections."""
    first, second = (mysql_source.connect(client_flag=CLIENT.MULTI_STATEMENTS) for _ in range(2))
    with closing(first), closing(second):
        first.query(ORDERS)
        first.commit()
        yield mysql_source.url, first.cursor(), second.cursor()


def test_on_mysql_the_guides_flush_keeps_the_order(source, start):
    url, first, observer = source
    first.execute(UPDATE)
    second = start(
        [sys.executable, ROOT / "examples/writers/orm/python/with_sqlalchemy_mysql.py", url, "101"]
    )
    is_updating = "SELECT 1 FROM information_schema.processlist WHERE db = database() AND info LIKE 'UPDATE%'"
    second.wait_until(lambda: observer.execute(is_updating))
    first.execute(INSERT)
    first.execute("COMMIT")
    assert second.wait() == 0
    first.execute("SELECT payload FROM outbox_tasks ORDER BY seq")
    assert [json.loads(payload)["total_cents"] for (payload,) in first] == [4200, 5000]


def test_on_mysql_the_documented_trigger_locks_only_the_events_key_until_the_commit(source):
    _, first, second = source
    guide = (ROOT / "docs/sources.md").read_text()
    first.execute(re.search(r"```sql\n(CREATE TABLE outbox_key_locks.*?)```", guide, re.S)[1])
    second.execute("SET innodb_lock_wait_timeout = 0")
    # The first round creates the row of the lock, and the second finds it.
    for _ in range(2):
        first.execute(INSERT)
        second.execute(INSERT.replace("101", "102"))
        with pytest.raises(pymysql.OperationalError) as error:
            second.execute(INSERT)
        assert error.value.args[0] == ER.LOCK_WAIT_TIMEOUT
        first.execute("COMMIT")
        second.execute(INSERT)
        second.execute("COMMIT")
    first.execute(INSERT.replace("Order", "outbox-job"))
    assert first.execute("SELECT * FROM outbox_key_locks") == 2
