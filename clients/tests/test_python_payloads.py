"""How job definitions check, store and restore their payloads."""

import enum
import json
import math
import subprocess
import sys
import traceback
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Literal, Never, NewType, NotRequired, ReadOnly, TypedDict
from uuid import UUID

import pydantic
import pytest

from outbox_client._payload_type import PayloadType

OrderId = NewType("OrderId", int)
NOW = datetime(2027, 1, 5, 9, 0, 0, 123, timezone(timedelta(hours=2)))


def encode(value, annotation=object):
    return PayloadType(annotation).encode(value)[0]


def decode(data, annotation):
    """Decodes like a worker that does not read the header with the unset fields."""
    return PayloadType(annotation).decode(data, {})


class Size(enum.Enum):
    SMALL = "s"
    PRICED = Decimal("1.5")


class Options(TypedDict):
    gift: bool
    note: "NotRequired[str]"  # noqa: UP037


class Parcel(TypedDict, closed=True):
    line: ReadOnly[Line]
    note: "ReadOnly[NotRequired[str]]"  # noqa: UP037


class Prices(TypedDict, extra_items=ReadOnly["Decimal"]):
    currency: str


class SalePrices(Prices):
    pass


class Empty(TypedDict, extra_items=Never):
    pass


type Tree = Line | list[Tree]
type Pair[Item] = tuple[Item, Item]
type Unresolved = Missing  # noqa: F821


@dataclass
class Box[Item]:
    item: Item


class Customer(pydantic.BaseModel, strict=True):
    joined: date = pydantic.Field(alias="joinedOn")
    password: pydantic.SecretStr | None = None


@dataclass
class Line:
    price: Decimal
    parts: list["Line"] = field(default_factory=list)  # noqa: UP037


@dataclass
class Refund:
    price: Decimal


@pytest.mark.parametrize(
    ("annotation", "value", "stored"),
    [
        (None, None, None),
        (Annotated[OrderId, "documentation"], 2**70, 2**70),
        (tuple[UUID, bytes, float], (UUID(int=1), b"\xff", 1), [str(UUID(int=1)), "/w==", 1]),
        (list[date | datetime], [NOW, NOW.date()], ["2027-01-05T09:00:00.000123+02:00", "2027-01-05"]),
        (tuple[time | timedelta, ...], (time(2, 30), timedelta(seconds=1.5)), ["02:30:00", 1.5]),
        (dict[int, set[Size]], {7: {Size.PRICED}}, {"7": ["1.5"]}),
        (dict[Size, Literal[1, "a"]], {Size.SMALL: "a"}, {"s": "a"}),
        (Options, {"gift": True}, {"gift": True}),
        (Parcel, {"line": Line(Decimal(1))}, {"line": {"price": "1", "parts": []}}),
        (Prices, {"currency": "EUR", "tea": Decimal(2)}, {"currency": "EUR", "tea": "2"}),
        (SalePrices, {"currency": "EUR", "tea": Decimal(1)}, {"currency": "EUR", "tea": "1"}),
        (Tree, [[Line(Decimal(1))]], [[{"price": "1", "parts": []}]]),
        (set[frozendict[int, Decimal]], {frozendict({7: Decimal(1)})}, [{"7": "1"}]),
        (
            Line | None,
            Line(Decimal("0.10"), [Line(Decimal(2))]),
            {"price": "0.10", "parts": [{"price": "2", "parts": []}]},
        ),
        (list[Customer], [Customer(joinedOn=NOW.date())], [{"joinedOn": "2027-01-05"}]),
    ],
)
def test_a_payload_arrives_as_it_was_enqueued(annotation, value, stored):
    assert encode(value, annotation) == stored
    assert decode(json.loads(json.dumps(stored)), annotation) == value


class Address(pydantic.BaseModel):
    street: str | None = None
    city: str | None = None


class Cat(pydantic.BaseModel):
    name: str
    lives: int = 9


class Dog(pydantic.BaseModel):
    name: str
    tricks: int = 0


class Update(pydantic.BaseModel):
    name: str | None = None
    email: str = None
    tags: list[str] = pydantic.Field(default_factory=list)
    addresses: dict[str, list[Address]] = {}


def arrival(value):
    return decode(json.loads(json.dumps(encode(value, type(value)))), type(value))


def test_a_model_arrives_with_the_same_set_fields():
    nested = {"addresses": {"home": [{"city": None}, {"street": "a"}]}}
    for kind, fields in [
        (Update, {"name": None}),
        (Update, nested),
        (pydantic.RootModel[frozendict[str, Address]], {"home": {"city": "a"}}),
        (pydantic.RootModel[list[Update]], [{}]),
    ]:
        assert arrival(kind.model_validate(fields)).model_dump(exclude_unset=True) == fields
    # Without an annotation, nothing restores the defaults.
    assert encode(Address(city="a")) == {"street": None, "city": "a"}


def test_an_unset_field_is_stored_if_its_default_would_not_restore_the_value():
    class Created(pydantic.BaseModel):
        kind: Literal["created"] = "created"
        day: date = pydantic.Field(default_factory=date.today)
        tags: list[str] = []

    class Owner(pydantic.BaseModel):
        pet: Cat | Dog

    created = Created()
    created.tags.append("new")
    assert encode(created, Created) == created.model_dump(mode="json")
    assert arrival(Owner(pet=Dog(name="Rex"))).pet == Dog(name="Rex")


def test_a_payload_of_another_deployment_or_language_is_accepted():
    assert decode({"price": "1", "added_later": 1}, Line) == Line(Decimal(1), [])
    assert decode("2027-01-05T07:00:00.000123Z", datetime) == NOW


def test_an_error_names_the_field_without_its_value():
    secret, loop = "s3cret", []
    loop.append(loop)
    with_password = Customer(joinedOn=NOW.date(), password=pydantic.SecretStr(secret))
    for convert, value, annotation, message in [
        (encode, Line(Decimal(1), [Line(secret)]), Line, "payload.parts[0].price: expected Decimal, got str"),
        (encode, {"price": secret}, Line | None, "payload: expected Line, got dict"),
        (encode, {secret: True}, dict[str, int], "payload[...]: expected int, got bool"),
        (encode, [math.nan], object, "payload[0]: must be finite"),
        (encode, [object()], object, "payload[0]: expected value that can be stored"),
        (encode, 1j, complex, "payload: the type complex cannot be stored"),
        (encode, loop, object, "payload: contains itself"),
        (encode, {1: secret, "1": 2}, object, "payload: has two keys that are the same"),
        (encode, (1, 2), tuple[int], "payload: must have 1 items, not 2"),
        (encode, {"gift": True, secret: 1}, Options, "payload: has a key that Options does not declare"),
        (encode, {secret: 1}, Empty, "payload: has a key that Empty does not declare"),
        (encode, {"currency": "EUR", secret: secret}, Prices, "payload[...]: expected Decimal, got str"),
        (encode, {"currency": "EUR", 1: Decimal(1)}, Prices, "payload key: expected str, got int"),
        (encode, {secret: 1}, frozendict[str, int], "payload: expected frozendict, got dict"),
        (encode, (1, 2), Pair[int], "payload: the generic type Pair cannot be stored"),
        (encode, Box(1), Box[int], "payload: the generic type Box cannot be stored"),
        (encode, Box(1), Box, "payload.item: the generic type Item cannot be stored"),
        (encode, [1], list[Unresolved], "cannot resolve the annotations of Unresolved: name 'Missing'"),
        (
            encode,
            Refund(Decimal(1)),
            Line | Refund,
            "payload: the handler would receive this Refund as a Line",
        ),
        (encode, with_password, Customer, "payload.password: Pydantic would store a mask"),
        (encode, Customer.model_construct(joined=secret), Customer, "payload.joinedOn: Input should be"),
        (encode, [Cat.model_construct(name="\ud800")], object, "payload[0]: has an unpaired surrogate"),
        (decode, {}, Line, "payload.price: is missing"),
        (decode, {"price": secret}, Line, "payload.price: is not a valid Decimal"),
        (decode, [secret], list[Size], "payload[0]: must be one of"),
        (decode, {"joinedOn": secret}, Customer, "payload.joinedOn: Input should be"),
    ]:
        with pytest.raises((TypeError, ValueError)) as raised:
            convert(value, annotation)
        assert str(raised.value).startswith(message)
        assert secret not in "".join(traceback.format_exception(raised.value))


def test_mypy_rejects_exactly_the_wrong_calls(tmp_path):
    program = """
from dataclasses import dataclass
from outbox_client import Job, Outbox
app = Outbox()
@dataclass
class Receipt:
    order_id: int
@app.job(queue="mail")
def plain(args: Receipt, job: Job) -> str: return ""
@app.job(queue="mail")
async def later(args: Receipt) -> int: return 1
@app.cron("@daily", queue="mail")
def nightly(job: Job) -> None: ...
@app.job(queue="mail")
def bare() -> int: return 1
@app.job(queue="mail")
def with_job(job: Job) -> int: return 1
@app.job(queue="mail")
def purge(dry_run: bool = True, job: Job | None = None) -> int: return 1
async def main(conn: object) -> None:
    purge.enqueue(conn, delay=purge() + purge(False))
    await purge.enqueue_async(conn)
    purge.enqueue(conn, "no")  # type: ignore[arg-type]
    bare.enqueue(conn, delay=bare() + with_job())
    await with_job.enqueue_async(conn)
    plain.enqueue_many(conn, [Receipt(1)], key=("Order", 1))
    plain.enqueue_many(conn, [1])  # type: ignore[list-item]
    plain.enqueue(conn)  # type: ignore[call-arg]
    plain.enqueue(conn, Receipt(1), key=("Order", 1), delay=1)
    await later.enqueue_async(conn, Receipt(await later(Receipt(1))))
    plain.enqueue(conn, {"order_id": 1})  # type: ignore[arg-type]
    await later.enqueue_async(conn, 1)  # type: ignore[arg-type]
    plain.enqueue(conn, Receipt(1), run_at=1)  # type: ignore[arg-type]
    Receipt(plain(Receipt(1)))  # type: ignore[arg-type]
    app.queue("mail", ordering="random")  # type: ignore[arg-type]
"""
    # In strict mode, an unused `type: ignore` is an error.
    command = [sys.executable, "-m", "mypy", "--strict", "-c", program]
    subprocess.run(command, cwd=tmp_path, check=True)


@pytest.mark.parametrize(
    ("option", "key"), [("serialization_alias", "userId"), ("validation_alias", "user_id")]
)
def test_the_error_for_a_one_way_alias_gives_a_fix_that_works(option, key):
    def user(**options):
        kind = pydantic.create_model("User", user_id=(int, pydantic.Field(**options)))
        return kind(user_id=1, userId=1)

    broken = user(**{option: "userId"})
    nested = pydantic.create_model("Team", users=(list[type(broken)], ...))(users=[broken])
    for value in [broken, nested]:
        with pytest.raises(
            ValueError, match=f"Field required; User.user_id .* add '{key}' to its validation_alias"
        ):
            encode(value, type(value))
    fixed = user(**{option: "userId", "validation_alias": pydantic.AliasChoices("user_id", "userId")})
    assert decode(encode(fixed, type(fixed)), type(fixed)) == fixed


def test_the_error_for_binary_data_in_a_model_gives_a_fix_that_works():
    class File(pydantic.BaseModel):
        data: bytes

    class Fixed(File):
        model_config = pydantic.ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")

    with pytest.raises(UnicodeDecodeError, match=r"payload has a bytes field .* ser_json_bytes"):
        encode(File(data=b"\xff"), File)
    assert decode(encode(Fixed(data=b"\xff"), Fixed), Fixed).data == b"\xff"
