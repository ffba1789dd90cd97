"""Random payload types and values."""

import dataclasses
import enum
import itertools
import os
import random
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Literal, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic

FIRST_SEED = int(os.environ.get("OUTBOX_TEST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("OUTBOX_TEST_CASES", "100")))

Colour = enum.Enum("Colour", ["RED", "BLUE"])

SCALARS = [
    (int, [0, 1, 2**70]),
    (str, ["USD", "EUR", "é\n"]),
    (bool | None, [None, False, True]),
    (int | str, [1, "1"]),
    (Literal["public", "private"], ["public", "private"]),
    (Colour, list(Colour)),
    (Decimal, [Decimal("0.10"), Decimal(2)]),
    (date, [date(2027, 1, 5), date(2028, 2, 29)]),
    (UUID, [UUID(int=1), UUID(int=2)]),
    (frozenset[int], [frozenset(), frozenset([1, 2])]),
    (Annotated[str, pydantic.AfterValidator(str.upper)], ["usd", "EUR"]),
]

BERLIN = ZoneInfo("Europe/Berlin")
REPEATED_HOUR = [datetime(2026, 10, 25, 2, 30, tzinfo=BERLIN, fold=fold) for fold in (0, 1)]

EXACT_VALUES = [
    *[(datetime, [*REPEATED_HOUR, datetime(2027, 1, 5, 9, 0, 0, 1)])] * 4,
    (float, [0.1, -1e300]),
    (time, [time(9), time(9, tzinfo=timezone(timedelta(hours=2)))]),
    (timedelta, [timedelta(microseconds=1), timedelta(days=-400)]),
    (bytes, [b"", b"text"]),
    *SCALARS[:-1],
]
LOSSY_VALUES = [
    (time, [time(9), time(9, tzinfo=BERLIN)]),
    (timedelta, [timedelta(days=999_999, microseconds=1), timedelta.max]),
    (str | date, ["2027-01-05", date(2027, 1, 5)]),
    (dict[int | str, int], [{1: 1}, {"1": 1}, {"a": 1}]),
]


class Generator:
    """Models with unset fields. A seed gives the same classes in each deployment, with other defaults.

    Each method returns an annotation, and a function that draws a value from a `Random`.
    """

    def __init__(self, seed, deployment):
        self._shape, self._defaults = random.Random(seed), random.Random(f"{seed} {deployment}")
        self._names = (f"Class{number}" for number in itertools.count())

    def payload(self, depth=2):
        return self._shape.choice([self._model, self._model, self._union, self._container])(depth)

    def _field(self, depth):
        if depth > 0 and self._shape.random() < 0.4:
            return self.payload(depth - 1)
        annotation, values = self._shape.choice(SCALARS)
        return annotation, lambda rng: rng.choice(values)

    def _container(self, depth):
        item, draw = self.payload(depth)
        holder = dataclasses.make_dataclass(next(self._names), [("item", item)], slots=depth == 1)
        return self._shape.choice(
            [
                (list[item], lambda rng: [draw(rng) for _ in range(rng.randrange(4))]),
                (dict[int, item], lambda rng: {key: draw(rng) for key in rng.sample(range(20), 2)}),
                (tuple[int, item], lambda rng: (1, draw(rng))),
                (item | None, lambda rng: rng.choice([None, draw(rng), draw(rng)])),
                (holder, lambda rng: holder(draw(rng))),
                (pydantic.RootModel[item], lambda rng: pydantic.RootModel[item](draw(rng))),
            ]
        )

    def _union(self, depth):
        is_tagged = self._shape.random() < 0.5
        (first, draw_first), (second, draw_second) = (self._model(depth, is_tagged) for _ in range(2))
        return first | second, lambda rng: rng.choice([draw_first, draw_second])(rng)

    def _model(self, depth, is_tagged=False):
        name, draws, required = next(self._names), {}, set()
        fields = {"kind": (Literal[name], name)} if is_tagged else {}
        for field in self._shape.sample("abcde", self._shape.randint(1, 4)):
            key = self._shape.choice([field, field, field.upper()])
            annotation, draws[key] = self._field(depth)
            default, factory = draws[key](self._defaults), self._factory(draws[key])
            options = self._shape.choice([{}, *[{"default": default}] * 2, {"default_factory": factory}])
            if not options:
                required.add(key)
            fields[field] = (annotation, pydantic.Field(alias=key, **options))
        config = {"extra": self._shape.choice(["forbid", "ignore"]), "frozen": self._shape.random() < 0.3}
        model = pydantic.create_model(name, __config__=config, **fields)
        return model, lambda rng: model(
            **{key: draw(rng) for key, draw in draws.items() if key in required or rng.random() < 0.4}
        )

    def _factory(self, draw):
        seed = self._defaults.random()
        return lambda: draw(random.Random(seed))


class TypedValues:
    """Every kind of type, nested. Each method returns an annotation, and a function that draws a value."""

    def __init__(self, rng):
        self._rng, self.has_lossy_part = rng, False
        self._names = (f"Class{number}" for number in itertools.count())

    def any_type(self, depth=3):
        if depth == 0:
            return self._leaf()
        return self._rng.choice([self._container, self._class, self._class])(self._rng.randrange(depth))

    def _is_lossy(self):
        is_lossy = self._rng.random() < 0.12
        self.has_lossy_part |= is_lossy
        return is_lossy

    def _leaf(self):
        annotation, values = self._rng.choice(LOSSY_VALUES if self._is_lossy() else EXACT_VALUES)
        return annotation, lambda: self._rng.choice(values)

    def _container(self, depth):
        rng, (item, draw) = self._rng, self.any_type(depth)
        return rng.choice(
            [
                (list[item], lambda: [draw() for _ in range(rng.randrange(3))]),
                (tuple[item, item], lambda: (draw(), draw())),
                (dict[int, item], lambda: {2: draw(), 1: draw()}),
                (dict[datetime, item], lambda: {rng.choice(REPEATED_HOUR): draw()}),
                (tuple[set[datetime], item], lambda: ({rng.choice(REPEATED_HOUR), datetime.min}, draw())),
                (item | None, lambda: rng.choice([None, draw(), draw()])),
                (TypedDict(next(self._names), {"item": item}), lambda: {"item": draw()}),
            ]
        )

    def _class(self, depth):
        """Building the class changes `cents` either each time, or only the first time."""
        rng, name, (item, draw) = self._rng, next(self._names), self.any_type(depth)
        convert = (lambda cents: cents * 100) if self._is_lossy() else abs
        validated = Annotated[int, pydantic.AfterValidator(convert)]

        def post_init(self):
            self.cents = convert(self.cents)

        def init(self, item, cents=0):
            self.item, self.cents = item, convert(cents)

        def plain(cents=int, **namespace):
            fields = [("item", item), ("cents", cents, dataclasses.field(default=0, compare=False))]
            return dataclasses.make_dataclass(name, fields, namespace=namespace)

        kind = rng.choice(
            [
                plain,
                lambda: plain(__post_init__=post_init),
                lambda: plain(__init__=init),
                lambda: pydantic.dataclasses.dataclass(plain(validated)),
                lambda: pydantic.create_model(name, item=(item, ...), cents=(validated, 0)),
                lambda: pydantic.create_model(name, item=(item, ...), cents=(int, 0)),
            ]
        )()
        return kind, lambda: kind(item=draw(), **rng.choice([{}, {"cents": 0}, {"cents": -42}]))


def describe(value):
    """Returns the classes, values and set fields in a form that is comparable between deployments."""
    if isinstance(value, pydantic.RootModel):
        return describe(value.root)
    if isinstance(value, pydantic.BaseModel):
        return [type(value).__name__, describe(dict(value)), sorted(value.model_fields_set)]
    if dataclasses.is_dataclass(value):
        return [
            type(value).__name__,
            {each.name: describe(getattr(value, each.name)) for each in dataclasses.fields(value)},
        ]
    if isinstance(value, dict):
        return {describe(key): describe(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [type(value).__name__, *map(describe, value)]
    if isinstance(value, set | frozenset):
        return [type(value).__name__, *sorted(map(describe, value))]
    if isinstance(value, datetime | time):
        # An offset is all that JSON keeps of a zone. A time in a named zone has none.
        return f"{value.isoformat()} {'naive' if value.tzinfo is None else 'aware'}"
    return repr(value)
