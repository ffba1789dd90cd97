"""Places an order on SQLite: python sqlite.py FILE ORDER [--rollback]"""

import hashlib
import json
import sqlite3
import sys
import uuid


# docs: begin
# The id of an idempotency key is its hash, with the database's offset added to the last 48 bits.
ID_FOR_KEY = """substr(:hash, 1, 24) || printf('%012x',
    (:low_bits + coalesce((SELECT seq FROM main.sqlite_sequence WHERE name = 'outbox_identity'), 0)) & 281474976710655)"""


def hash_key(queue, key):
    """Returns the parameters of ID_FOR_KEY."""
    digest = bytearray(hashlib.sha256(f"{queue}\0{key}".encode()).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x80
    digest[8] = digest[8] & 0x3F | 0x80
    return {"hash": str(uuid.UUID(bytes=bytes(digest))), "low_bits": int.from_bytes(digest[10:], "big")}


def place_order(connection, order_id, total_cents):
    """Inserts the order and tells of it, in the caller's transaction. None: it was told already."""
    connection.execute("INSERT INTO orders (id, total_cents) VALUES (?, ?)", (order_id, total_cents))
    return tell(connection, order_id, total_cents)


def tell(connection, order_id, total_cents):
    key = hash_key("default", f"shop:order:{order_id}:created")
    inserted = connection.execute(
        f"""
        INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload)
        VALUES ({ID_FOR_KEY}, 'Order', :order_id, 'OrderCreated', :payload)
        ON CONFLICT (id) DO NOTHING
        """,
        {**key, "order_id": order_id, "payload": json.dumps({"total_cents": total_cents})},
    ).rowcount
    return connection.execute(f"SELECT {ID_FOR_KEY}", key).fetchone()[0] if inserted else None
# docs: end


class RolledBack(Exception):
    pass


def main(path, order_id, rollback):
    connection = sqlite3.connect(path, timeout=30)
    # SQLite before 3.51.3 can corrupt the file in a checkpoint, so leave checkpoints to the relay.
    connection.execute("PRAGMA wal_autocheckpoint = 0")
    try:
        with connection:
            event_id = place_order(connection, order_id, 4200)
            print("enqueued", event_id)
            print("again", tell(connection, order_id, 4200))
            if rollback:
                raise RolledBack
    except RolledBack:
        print("rolled back")
    finally:
        connection.close()


main(sys.argv[1], sys.argv[2], "--rollback" in sys.argv[3:])
