"""A batch: each account pays a fee, and one job closes the batch when all have paid."""

from dataclasses import dataclass

from database import app, db, debit, execute, record
from sqlalchemy import Connection

from outbox_client import Job

FEE_CENTS = 500


@dataclass
class Item:
    batch: str
    account: int


def start_batch(conn: Connection, batch: str, accounts: set[int]) -> None:
    """Starts the batch in the caller's transaction, unless it exists."""
    sql = "INSERT INTO batches (id, remaining) VALUES (:id, :remaining) ON CONFLICT DO NOTHING"
    if not execute(conn, sql, id=batch, remaining=len(accounts)).rowcount:
        return
    for account in accounts:
        execute(conn, "INSERT INTO open_items VALUES (:batch, :account)", batch=batch, account=account)
    if accounts:
        bill.enqueue_many(conn, [Item(batch, account) for account in accounts])
    else:
        close_batch.enqueue(conn, batch)


# docs: begin
@app.job(queue="shop")
def bill(item: Item, job: Job) -> None:
    with db.begin() as conn:
        if delete_open_item(conn, item):
            debit(conn, item.account, FEE_CENTS)
            count_down(conn, item.batch)
        job.ack(conn)


def count_down(conn: Connection, batch: str) -> None:
    sql = "UPDATE batches SET remaining = remaining - 1 WHERE id = :id RETURNING remaining"
    if execute(conn, sql, id=batch).scalar_one() == 0:
        close_batch.enqueue(conn, batch)
    # docs: end


def delete_open_item(conn: Connection, item: Item) -> bool:
    """Returns false if the item has already been billed or skipped."""
    sql = "DELETE FROM open_items WHERE batch = :batch AND account = :account"
    return execute(conn, sql, batch=item.batch, account=item.account).rowcount == 1


def skip_item(conn: Connection, item: Item) -> None:
    """Lets the batch finish without this item. If the item's job runs later, it has no effect."""
    if delete_open_item(conn, item):
        count_down(conn, item.batch)


@app.job(queue="shop")
def close_batch(batch: str, job: Job) -> None:
    with db.begin() as conn:
        if execute(conn, "UPDATE batches SET closed = TRUE WHERE id = :id AND NOT closed", id=batch).rowcount:
            record(conn, f"batch {batch} closed")
        job.ack(conn)
