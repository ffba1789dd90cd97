"""The HTTP API."""

from uuid import UUID

from fastapi import FastAPI, HTTPException
from pydantic import BaseModel

from outbox_client import get_job_async

from . import db
from .jobs import Receipt, send_receipt

api = FastAPI()


class NewOrder(BaseModel):
    email: str


@api.post("/orders")
async def place_order(order: NewOrder) -> dict[str, object]:
    # The order and its job commit together, or not at all.
    async with db.transaction() as conn:
        order_id = await conn.fetchval("INSERT INTO orders (email) VALUES ($1) RETURNING id", order.email)
        job_id = await send_receipt.enqueue_async(conn, Receipt(order_id))
    return {"order_id": order_id, "job_id": job_id}


@api.get("/jobs/{job_id}")
async def show_job(job_id: UUID) -> dict[str, object]:
    async with db.transaction() as conn:
        job = await get_job_async(conn, job_id)
    if job is None:
        raise HTTPException(404)
    return {"state": job.state, "result": job.result}
