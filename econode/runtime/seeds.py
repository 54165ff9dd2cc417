"""Gives each call's random numbers the seed that its checks share. `secrets`, `os.urandom` and
`uuid` are left alone."""

import hashlib
import random
import sys
from collections import Counter
from typing import Any

SEED_BYTES = 16
_CHILDREN = 4_096
"""So many children of a global SeedSequence are one call's."""
_seed_plainly = random.Random.seed


class Seeds:
    """`number` counts the earlier calls that got the same global generators."""

    def __init__(self) -> None:
        self.number, self._seed = 0, b""
        self._draws = Counter[str]()
        self._next: list[float] = []

    def begin(self, seed: bytes) -> None:
        self._seed = seed
        self._draws.clear()
        random.Random.seed = _seed_random  # type: ignore[method-assign]
        random.seed = random.random.__self__.seed  # type: ignore[attr-defined]
        if numpy := sys.modules.get("numpy.random"):
            numpy.bit_generator.randbits = self.draw
        self._reset()
        self._next = _draw_from_globals()
        self._reset()

    def _reset(self) -> None:
        random.seed(int.from_bytes(self._seed))
        if numpy := sys.modules.get("numpy.random"):  # the same words would give the same numbers
            numpy.seed(list(memoryview(self._seed).cast("I")))

    def has_drawn(self) -> bool:
        """Whether the call that has just ended may have used its seed."""
        return bool(self._draws) or _draw_from_globals() != self._next

    def draw(self, bits: int) -> int:
        """The seed of a new generator. Each line of code has its own series: a process's first
        call also makes those of the libraries that it imports."""
        frame = sys._getframe(1)
        while frame.f_back and frame.f_globals.get("__name__") in (
            __name__,
            "random",
            "contextlib",
        ):
            frame = frame.f_back
        line = f"{frame.f_code.co_qualname}:{frame.f_lineno}"
        self._draws[line] += 1
        digest = hashlib.shake_128(self._seed + f"{line}:{self._draws[line]}".encode())
        return int.from_bytes(digest.digest(bits // 8))


SEEDS = Seeds()


def _seed_random(self: random.Random, a: Any = None, version: int = 2) -> None:
    _seed_plainly(self, SEEDS.draw(128) if a is None else a, version)


def _draw_from_globals() -> list[float]:
    return [sys.modules[x].random() for x in ("random", "numpy.random") if x in sys.modules]


def is_generator(value: Any) -> bool:
    numpy = sys.modules.get("numpy.random")
    names = ("Generator", "RandomState", "SeedSequence") if numpy else ()
    return type(value) in (random.Random, *(getattr(numpy, name) for name in names))


def vary(generator: Any) -> Any:
    """Give a copy of a global generator its own series, except in the first call. Otherwise all
    calls would draw the same numbers."""
    if not (number := SEEDS.number):
        return generator
    kind = type(generator)
    if not is_generator(generator):  # an object of the buyer's that holds some
        held = vars(generator)
        held.update({name: vary(part) for name, part in held.items() if is_generator(part)})
        return generator
    if kind.__name__ == "SeedSequence":
        spawned = (generator.n_children_spawned + number * _CHILDREN) % (2**31 - 1)
        return kind(**generator.state | {"n_children_spawned": spawned})
    words = [number, *(int(generator.random() * 2**32) for _ in range(4))]
    return kind(str(words) if kind is random.Random else type(generator._bit_generator)(words))
