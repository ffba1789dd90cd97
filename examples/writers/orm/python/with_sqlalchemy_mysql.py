"""Changes an order with SQLAlchemy 2, on MySQL or MariaDB: python with_sqlalchemy_mysql.py URL ORDER"""

import sys

from sqlalchemy import JSON, BigInteger, String, Text, create_engine, make_url
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


class Base(DeclarativeBase):
    pass


class PurchaseOrder(Base):
    __tablename__ = "orders"

    id: Mapped[str] = mapped_column(String(50), primary_key=True)
    total_cents: Mapped[int] = mapped_column(BigInteger)


class OutboxTask(Base):
    __tablename__ = "outbox_tasks"

    seq: Mapped[int] = mapped_column(BigInteger, primary_key=True)
    aggregate_type: Mapped[str] = mapped_column(Text)
    aggregate_id: Mapped[str] = mapped_column(Text)
    event_type: Mapped[str] = mapped_column(Text)
    payload: Mapped[dict] = mapped_column(JSON)


# docs: begin
def change_total(session: Session, order_id: str, total_cents: int) -> None:
    order = session.get_one(PurchaseOrder, order_id)
    order.total_cents = total_cents
    session.flush()  # The UPDATE locks the order before the event is inserted.
    payload = {"total_cents": total_cents}
    session.add(OutboxTask(aggregate_type="Order", aggregate_id=order_id, event_type="TotalChanged", payload=payload))
    # docs: end


with Session(create_engine(make_url(sys.argv[1]).set(drivername="mysql+pymysql"))) as session, session.begin():
    change_total(session, sys.argv[2], 5000)
