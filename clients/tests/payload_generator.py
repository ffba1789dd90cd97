"""Random payload types and values. A seed gives the same classes in each deployment, with other defaults."""

import dataclasses
import enum
import itertools
import os
import random
from datetime import date
from decimal import Decimal
from typing import Annotated, Literal
from uuid import UUID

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


class Generator:
    """Each method returns an annotation, and a function that draws a value from a `Random`."""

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


def describe(value):
    """Returns the classes, values and set fields in a form that is comparable between deployments."""
    if isinstance(value, pydantic.RootModel):
        return describe(value.root)
    if isinstance(value, pydantic.BaseModel):
        return [type(value).__name__, describe(dict(value)), sorted(value.model_fields_set)]
    if dataclasses.is_dataclass(value):
        return [type(value).__name__, describe(value.item)]
    if isinstance(value, dict):
        return {repr(key): describe(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [type(value).__name__, *map(describe, value)]
    return repr(value)
