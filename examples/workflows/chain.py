"""A chain: an order is charged, and then shipped."""

from dataclasses import dataclass

from database import app, db, debit, execute, record
from sqlalchemy import Connection

from outbox_client import Job


@dataclass
class Order:
    id: int
    account: int
    cents: int


def place_order(conn: Connection, order: Order) -> None:
    """Starts the chain in the caller's transaction, unless the order exists."""
    sql = "INSERT INTO orders (id, state) VALUES (:id, 'placed') ON CONFLICT DO NOTHING"
    if execute(conn, sql, id=order.id).rowcount:
        charge.enqueue(conn, order)


# docs: begin
@app.job(queue="shop")
def charge(order: Order, job: Job) -> None:
    with db.begin() as conn:
        if advance(conn, order, "placed", "paid"):
            debit(conn, order.account, order.cents)
            ship.enqueue(conn, order)
        job.ack(conn)


def advance(conn: Connection, order: Order, old: str, new: str) -> bool:
    sql = "UPDATE orders SET state = :new WHERE id = :id AND state = :old"
    return execute(conn, sql, id=order.id, old=old, new=new).rowcount == 1
    # docs: end


@app.job(queue="shop")
def ship(order: Order, job: Job) -> None:
    with db.begin() as conn:
        if advance(conn, order, "paid", "shipped"):
            record(conn, f"order {order.id} shipped")
        job.ack(conn)
