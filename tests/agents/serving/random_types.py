"""Seeded random types that a sold function may have, each with a source of its values."""

import dataclasses
import datetime
import decimal
import enum
import uuid
from typing import Annotated, Literal

import pydantic

TEXTS = ["", "5", "null", '"a"', "[1]", "5 \t\n", "für\r\n", "\ufeffa\0", "😀", " true", "{"]
FLOATS = [0.0, -0.0, 1.0, 0.1, -2.5e-7, 1e22, 1.7e308, 5e-324]


class Colour(enum.Enum):
    RED = "red"
    NONE = 0


def _zone(rng):
    return datetime.timezone(datetime.timedelta(hours=rng.randrange(-3, 4)))


KEYS = [(str, lambda rng: rng.choice(TEXTS)), (int, lambda rng: rng.randrange(-3, 3))]
HASHABLE = [
    *KEYS,
    (int, lambda rng: rng.choice([0, -1, 2**53 + 1, -(10**30)])),
    (float, lambda rng: rng.choice(FLOATS)),
    (bool, lambda rng: rng.random() < 0.5),
    (Literal["a", 1], lambda rng: rng.choice(["a", 1])),
    (int | str, lambda rng: rng.choice([5, "5"])),
    (Colour, lambda rng: rng.choice(list(Colour))),
    (uuid.UUID, lambda rng: uuid.UUID(int=rng.getrandbits(128))),
    (decimal.Decimal, lambda rng: decimal.Decimal(rng.choice(["1.50", "100", "-0", "1e-40"]))),
    (datetime.datetime, lambda rng: datetime.datetime(2027, 1, 8, tzinfo=_zone(rng))),
]


def draw_type(rng, depth=3):
    """A type, and a function that draws one of its values."""
    if not depth or rng.random() < 0.3:
        return rng.choice(HASHABLE)
    (one, draw), (other, draw_other) = draw_type(rng, depth - 1), draw_type(rng, depth - 1)
    (key, draw_key), (member, draw_member) = rng.choice(KEYS), rng.choice(HASHABLE)
    name = f"Kind{rng.getrandbits(32)}"
    record = dataclasses.make_dataclass(name, [("a", one), ("b", other)])
    model = pydantic.create_model(name, a=(one, ...), b=(other, ...))

    def some(rng):
        return range(rng.randrange(4))

    return rng.choice(
        [
            (list[one], lambda rng: [draw(rng) for _ in some(rng)]),
            (tuple[one, other], lambda rng: (draw(rng), draw_other(rng))),
            (dict[key, one], lambda rng: {draw_key(rng): draw(rng) for _ in some(rng)}),
            (set[member], lambda rng: {draw_member(rng) for _ in some(rng)}),
            (one | None, lambda rng: rng.choice([None, draw(rng)])),
            (Annotated[one, "a note"], draw),
            (record, lambda rng: record(draw(rng), draw_other(rng))),
            (model, lambda rng: model(a=draw(rng), b=draw_other(rng))),
        ]
    )


def make_echo(kind, seen):
    def echo(value):
        seen.append(value)
        return value

    echo.__annotations__ = {"value": kind, "return": kind}
    return echo
