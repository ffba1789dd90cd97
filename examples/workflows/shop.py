"""Creates the tables, and starts a chain and a batch. Workers load the jobs of both as `shop:app`."""

from batch import start_batch
from chain import Order, place_order
from database import app, db, execute

__all__ = ["app"]

TABLES = [
    "accounts (id integer PRIMARY KEY, cents integer NOT NULL)",
    "journal (entry text NOT NULL)",
    "orders (id integer PRIMARY KEY, state text NOT NULL)",
    "batches (id text PRIMARY KEY, remaining integer NOT NULL, closed boolean NOT NULL DEFAULT FALSE)",
    "open_items (batch text REFERENCES batches, account integer, PRIMARY KEY (batch, account))",
]

if __name__ == "__main__":
    with db.begin() as conn:
        for table in TABLES:
            execute(conn, f"CREATE TABLE IF NOT EXISTS {table}")
        # Account 2 is empty, so its steps become dead letters.
        execute(conn, "INSERT INTO accounts VALUES (1, 10000), (2, 0) ON CONFLICT DO NOTHING")
        place_order(conn, Order(id=101, account=2, cents=4200))
        start_batch(conn, "march", {1, 2})
