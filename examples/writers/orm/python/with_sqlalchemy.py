"""Places an order with SQLAlchemy 2, on PostgreSQL or SQLite: python with_sqlalchemy.py URL ORDER [--rollback]"""

import sys
from uuid import uuid7

from sqlalchemy import JSON, BigInteger, Text, Uuid, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"

    id: Mapped[str] = mapped_column(Text, primary_key=True)
    total_cents: Mapped[int] = mapped_column(BigInteger)


class OutboxTask(Base):
    """Only what is written."""

    __tablename__ = "outbox_tasks"

    # Text on SQLite: there Uuid leaves out the hyphens, which the table refuses.
    id: Mapped[str] = mapped_column(Uuid(as_uuid=False).with_variant(Text, "sqlite"), primary_key=True)
    aggregate_type: Mapped[str] = mapped_column(Text)
    aggregate_id: Mapped[str] = mapped_column(Text)
    event_type: Mapped[str | None] = mapped_column(Text)
    # none_as_null: else None is written as the JSON null.
    payload: Mapped[dict | None] = mapped_column(JSON(none_as_null=True))
    headers: Mapped[dict | None] = mapped_column(JSON(none_as_null=True))


def place_order(session, order_id, total_cents):
    """Inserts the order and tells of it, in the session's transaction."""
    event = OutboxTask(
        id=str(uuid7()),
        aggregate_type="Order",
        aggregate_id=order_id,
        event_type="OrderCreated",
        payload={"total_cents": total_cents},
    )
    session.add_all([Order(id=order_id, total_cents=total_cents), event])
    return event.id


def main(url, order_id, rollback):
    with Session(create_engine(url)) as session:
        print("enqueued", place_order(session, order_id, 4200))
        if rollback:
            # Otherwise, SQLAlchemy would send nothing that could be rolled back.
            session.flush()
            session.rollback()
            print("rolled back")
        else:
            session.commit()


main(sys.argv[1], sys.argv[2], "--rollback" in sys.argv[3:])
