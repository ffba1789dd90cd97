"""The background jobs."""

from dataclasses import dataclass

from outbox_client import Outbox

from . import db

app = Outbox(database=db.URL)


@dataclass
class Receipt:
    order_id: int


@app.job(queue="mail", max_retries=10, timeout=60)
async def send_receipt(args: Receipt) -> str:
    async with db.transaction() as conn:
        email = await conn.fetchval("SELECT email FROM orders WHERE id = $1", args.order_id)
    print(f"Sending the receipt for order {args.order_id} to {email}", flush=True)
    return f"sent to {email}"
