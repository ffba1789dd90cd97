"""`enqueue` refuses exactly the payloads that their handler would receive with other values."""

import enum
import random
import threading
import traceback
from collections import deque
from collections.abc import Mapping, Sequence, Set
from contextlib import closing
from dataclasses import InitVar, dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, TypeAliasType, TypedDict
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import BaseModel, Field, create_model

from deployment import Deployment
from outbox_client import testing
from outbox_client._shape import Shape
from payload_generator import BERLIN, REPEATED_HOUR, SEEDS, Colour, TypedValues, describe

SECRET = "s3cret"


@pytest.fixture
def conn(sqlite):
    with closing(sqlite.connect()) as connection:
        yield connection


def test_a_random_payload_arrives_as_declared_or_is_refused_only_if_it_could_change(store_or_source):
    conn = store_or_source
    refused = repeated_hours = 0
    for seed in SEEDS:
        print(f"OUTBOX_TEST_SEED={seed} OUTBOX_TEST_CASES=1")
        rng = random.Random(seed)
        for _ in range(3):
            types = TypedValues(rng)
            annotation, draw = types.any_type()
            deployment = Deployment(annotation)
            for value in [draw() for _ in range(3)]:
                expected = describe(value)
                try:
                    deployment.job.enqueue(conn, value)
                except TypeError, ValueError:
                    assert types.has_lossy_part
                    assert deployment.receive(conn) == []
                    refused += 1
                else:
                    assert describe(deployment.receive(conn)) == ["list", expected]
                    repeated_hours += describe(REPEATED_HOUR[1]) in str(expected)
                assert describe(value) == expected
        conn.rollback()
    assert min(refused, repeated_hours) >= len(SEEDS) // 4


def model(annotation, default=..., **config):
    return create_model("Model", __config__=config, value=(annotation, default))


def holding(annotation, value, **config):
    return model(annotation, **config)(value=value)


def checked(annotation, value):
    """Returns a dataclass that runs code of its own when it is built."""
    namespace = {"__annotations__": {"value": annotation}, "__post_init__": lambda self: None}
    return dataclass(type("Checked", (), namespace))(value)


def doubled(annotation):
    return Annotated[annotation, pydantic.AfterValidator(lambda value: value * 2)]


@dataclass
class PostInit:
    value: Any = field(compare=False)

    def __post_init__(self):
        self.value *= 2


@dataclass
class CustomInit:
    value: str

    def __init__(self, value):
        self.value = value * 2


@dataclass
class CustomSetter:
    value: str

    def __setattr__(self, name, value):
        super().__setattr__(name, value * 2)


class Doubling:
    def __get__(self, instance, owner):
        return "" if instance is None else instance.stored

    def __set__(self, instance, value):
        instance.stored = value * 2


@dataclass
class Descriptor:
    value: str = Doubling()


@pydantic.dataclasses.dataclass
class Validated:
    value: doubled(str)


@dataclass
class NeedsInitVar:
    password: InitVar[str]


@dataclass
class Generated:
    value: UUID = field(init=False, default_factory=uuid4)


@dataclass
class Rejecting:
    error: Literal["ValueError", "KeyError"]
    value: str

    def __post_init__(self):
        if self.value:
            raise {"ValueError": ValueError, "KeyError": KeyError}[self.error](self.value)


class Address(BaseModel, frozen=True):
    city: str = "Oslo"


class Office(Address):
    pass


class Money:
    """It has no `__eq__`."""

    def __init__(self, cents):
        self.cents = cents


def money(factor):
    build = pydantic.PlainValidator(lambda amount: Money(amount * factor))
    return Annotated[Money, build, pydantic.PlainSerializer(lambda value: value.cents)]


def reject(value):
    raise ValueError(value)


def assigned(instance, value):
    instance.value = value
    return instance


OTHER_VALUE = "payload.value: the handler would receive another value"
NOT_STORED = "payload.value: is not stored"
NINE = time(9, tzinfo=BERLIN)
SAME_INSTANT = REPEATED_HOUR[0].astimezone(UTC)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        *[
            (kind(SECRET), OTHER_VALUE)
            for kind in (PostInit, CustomInit, CustomSetter, Descriptor, Validated)
        ],
        (PostInit([SECRET]), OTHER_VALUE),
        (holding(doubled(str), SECRET), OTHER_VALUE),
        (holding(doubled(Any), SECRET), OTHER_VALUE),
        (holding(money(100), 42), OTHER_VALUE),
        (holding(dict[str, doubled(str)], {SECRET: SECRET}), "payload.value[...]: the handler would receive"),
        (holding(set[doubled(str)], {SECRET}), "payload.value[...]: the handler would receive"),
        (holding(list[Address], [Office()]), "payload.value[0]: the handler would receive this Office as"),
        (holding(tuple[int, ...] | list[int], (1,)), "payload.value: the handler would receive this tuple"),
        (
            holding(Address | dict[str, str], {"city": SECRET}),
            "payload.value: the handler would receive this",
        ),
        (holding(set[Address], {Address()}), "payload.value[...]: the handler would see other fields as set"),
        (holding(tuple[time, Any], (NINE, 1)), "payload.value[0]: a time keeps only a fixed UTC offset"),
        (holding(dict[int | str, int], {1: 1}), "payload.value: the handler would receive other keys"),
        (holding(Any, [pydantic.SecretStr(SECRET)]), "payload.value: Pydantic would store a mask"),
        (model(bool, Field(False, exclude=True))(value=True), NOT_STORED),
        (model(Any, Field(len, exclude=True))(value=abs), NOT_STORED),
        (holding(Any, [float("nan")]), "payload.value[0]: JSON has no NaN or infinity"),
        (
            pydantic.create_model("User", id=(int, Field(0, serialization_alias="userId")))(id=5),
            "payload.id: the handler would receive another value; User.id is stored as 'userId'",
        ),
        (Generated(), NOT_STORED),
        (assigned(holding(int, 1), "1"), "payload.value: the handler would receive this str as a int"),
        (NeedsInitVar(SECRET), "payload: building NeedsInitVar from its stored fields raises TypeError"),
        (assigned(Rejecting("ValueError", ""), SECRET), "payload: building Rejecting from its stored fields"),
        (assigned(Rejecting("KeyError", ""), SECRET), "payload: its class raises KeyError"),
        (
            model(Annotated[str, pydantic.AfterValidator(reject)]).model_construct(value=SECRET),
            "payload.value: a validator rejects it",
        ),
        (NINE, "payload: a time keeps only a fixed UTC offset"),
        (timedelta(days=999_999, microseconds=1), "payload: the handler would receive another value"),
    ],
)
def test_a_payload_that_would_change_is_refused_by_the_name_of_its_field(conn, value, message):
    job = Deployment(type(value)).job
    with pytest.raises(ValueError, match=r"^payload") as raised:
        job.enqueue(conn, value)
    assert str(raised.value).startswith(message)
    assert SECRET not in "".join(traceback.format_exception(raised.value))
    with pytest.raises(ValueError, match=r"^payloads\[0\]"):
        job.enqueue_many(conn, [value])
    assert testing.enqueued(conn) == []


def test_keys_and_items_that_json_cannot_restore_are_refused(conn):
    optional = enum.Enum("Optional", {"NOTHING": None})
    for annotation, value, message in [
        (dict[int | str, int], {1: 1}, "other keys"),
        (dict[datetime, int], {REPEATED_HOUR[0]: 1, SAME_INSTANT: 2}, "another value"),
        (set, {(1, 2)}, "unhashable"),
        (optional | None, None, "as a Optional"),
    ]:
        with pytest.raises(ValueError, match=message):
            Deployment(annotation).job.enqueue(conn, value)


class Array:
    def __eq__(self, other):
        raise ValueError("the truth value is ambiguous")


@dataclass
class Node:
    children: list[Node]
    parent: Node | None = field(init=False, default=None)
    size: int = field(init=False)
    array: Array = field(init=False, default_factory=Array)
    lock: Any = field(init=False, default_factory=threading.Lock)
    _request: UUID = field(init=False, default_factory=uuid4)

    def __post_init__(self):
        self.size = len(self.children)
        for child in self.children:
            child.parent = self


class Session(BaseModel):
    _user: UUID = pydantic.PrivateAttr(default_factory=uuid4)


class Page[Item](BaseModel):
    items: list[Item]


class Tagged(TypedDict):
    tags: set[int]
    details: Any


# Under Any, each of these arrives in its JSON form.
UNTYPED = {1: (Decimal(1), {2}), "at": REPEATED_HOUR[1], "to": Address(), "colour": Colour.RED}


@pytest.mark.parametrize(
    "value",
    [
        *[wrap(kind, UNTYPED) for wrap in (holding, checked) for kind in (Any, dict, dict[Any, Any] | None)],
        *[wrap(Sequence[int], (1, 2)) for wrap in (holding, checked)],
        *[wrap(Set[datetime], {*REPEATED_HOUR}) for wrap in (holding, checked)],
        *[
            wrap(Mapping[datetime, int], {REPEATED_HOUR[1]: 1, SAME_INSTANT: 2})
            for wrap in (holding, checked)
        ],
        *[wrap(datetime, datetime(2026, 10, 25, 2, 30, fold=1)) for wrap in (holding, checked)],
        checked(Decimal, Decimal("NaN")),
        checked(datetime, datetime.min.replace(tzinfo=timezone(timedelta(hours=1)))),
        holding(Tagged, {"tags": {*range(0, 800, 8)} - {*range(24, 800, 8)}, "details": UNTYPED}),
        holding(deque, deque([date.min])),
        holding(Annotated[str, pydantic.AfterValidator(str.upper)], "usd"),
        holding(money(1), 42),
        holding(str, "*" * 20),
        model(int, 0, extra="allow")(other=UNTYPED),
        model(Colour, Field(default_factory=lambda: Colour.RED), use_enum_values=True)(),
        model(UUID, Field(default_factory=uuid4, exclude=True))(),
        model(bool, Field(False, exclude=True))(value=False),
        model(Any, (1, 2))(),
        model(Any, len)(),
        model(pydantic.SecretStr, pydantic.SecretStr(SECRET))(),
        Page(items=[UNTYPED]),
        Node([Node([]), Node([])]),
        Session(),
    ],
)
def test_a_payload_is_accepted_if_it_differs_only_as_its_type_declares(conn, value):
    deployment = Deployment(type(value))
    deployment.job.enqueue(conn, value)
    assert [type(each) for each in deployment.receive(conn)] == [type(value)]


def test_the_check_does_not_let_a_constructor_change_the_callers_data(conn):
    @dataclass
    class Appending:
        values: Any

        def __post_init__(self):
            self.values.append(1)

    payload = Appending([])
    with pytest.raises(ValueError, match=r"payload\.values: the handler would receive another value"):
        Deployment(Appending).job.enqueue(conn, payload)
    assert payload.values == [1]


@dataclass(frozen=True, slots=True)
class Tree:
    at: datetime
    branches: list[Tree] = field(default_factory=list, kw_only=True)


def test_only_an_annotation_whose_values_can_change_is_checked():
    exact = [Any, dict, list[int | None], dict[UUID, set[Colour]], Literal["a", 1], Tagged, Tree]
    assert [each for each in exact if Shape(each).can_change] == []
    inexact = [list[time], dict[str, PostInit | None], TypeAliasType("Alias", Address), tuple[int, Generated]]
    assert [each for each in inexact if not Shape(each).can_change] == []
