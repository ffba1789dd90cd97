"""The payloads whose rows are in released/python-477eae71-jobs.json."""

from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID

from pydantic import BaseModel, Field

from payload_generator import REPEATED_HOUR, Colour


@dataclass
class Line:
    price: Decimal
    colours: dict[int, set[Colour]]


def payloads(default_currency):
    """Returns the annotation and value of each job."""

    class Charge(BaseModel):
        cents: int = Field(alias="amount")
        currency: str = default_currency
        kind: Literal["card"] = "card"
        note: str = ""

    long = type("Long", (Charge,), {"__annotations__": {"note": str}, "note": default_currency * 2000})
    return {
        "none": (int | None, None),
        "untyped": (Any, {"a": [2**70, 0.1, "é", None]}),
        "scalars": (
            tuple[UUID, bytes, date, time, timedelta, list[datetime]],
            (UUID(int=1), b"\xff", date(2027, 1, 5), time(9), timedelta(seconds=1.5), REPEATED_HOUR),
        ),
        "dataclass": (Line | None, Line(Decimal("0.10"), {7: {Colour.RED}})),
        "unset fields": (list[Charge], [Charge(amount=1), Charge(amount=2, currency="GBP", kind="card")]),
        "compressed header": (long, long(amount=1)),
    }
