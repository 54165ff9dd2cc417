"""Seeds each call's random numbers, so that a seller and its checkers get the same result.

It covers `random` and numpy. `secrets`, `os.urandom` and `uuid` are left alone.

A call is one run of a buyer's function, and brings its own seed. A checker runs the call again and
compares the results. A generator in a global variable is copied to every call, so each copy is also
given its own series of numbers.
"""

import hashlib
import random
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

SEED_BYTES = 16
_CHILDREN_PER_CALL = 4_096
"""Each call advances its copy of a global numpy `SeedSequence` by this many children per earlier
call, so that no two calls spawn the same child."""
_DEPTH_MAX, _NAMES_MAX = 3, 256
"""The search for random generators skips values that are nested deeper, or have more entries."""
_original_seed = random.Random.seed


class Seeds:
    """The current call's seed.

    `number` is the number of earlier calls that got copies of the same generators in global
    variables. `vary` uses it to give this call other random numbers.
    """

    def __init__(self) -> None:
        self.number = 0
        self._seed = b""
        self._draws = Counter[str]()
        self._first_numbers: list[float] = []
        self.is_seeded_by_initializer = False

    @contextmanager
    def watch_initializer(self) -> Iterator[None]:
        """Set `is_seeded_by_initializer` if the block seeds the global generators, or draws from
        them. The block runs the user's initializer, which prepares a process for its calls."""
        before = _read_states()
        yield
        after = _read_states()
        self.is_seeded_by_initializer = any(after[name] != before[name] for name in before)

    def begin(self, seed: bytes) -> None:
        self._seed = seed
        self._draws.clear()
        random.Random.seed = _seed_random  # type: ignore[method-assign]
        random.seed = random.random.__self__.seed  # type: ignore[attr-defined]
        if numpy := sys.modules.get("numpy.random"):
            numpy.bit_generator.randbits = self.draw
        self._seed_global_generators()
        self._first_numbers = _draw_from_globals()
        self._seed_global_generators()

    def _seed_global_generators(self) -> None:
        random.seed(int.from_bytes(self._seed))
        if numpy := sys.modules.get("numpy.random"):  # so numpy's numbers differ from `random`'s
            numpy.seed(list(memoryview(self._seed).cast("I")))

    def probe_seed_use(self) -> bool:
        """Whether the call that has just ended may have used its seed."""
        return bool(self._draws) or _draw_from_globals() != self._first_numbers

    def draw(self, bits: int) -> int:
        """Derive the seed of a new generator from the call's seed.

        The seed also depends on the line of code that creates the generator, and on how often that
        line has run. One counter for all lines would not do: only a process's first call imports
        libraries, and so creates their generators too.
        """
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
    _original_seed(self, SEEDS.draw(128) if a is None else a, version)


def _draw_from_globals() -> list[float]:
    return [
        sys.modules[name].random() for name in ("random", "numpy.random") if name in sys.modules
    ]


def _read_states() -> dict[str, object]:
    states: dict[str, object] = {"random": random.getstate()}
    if numpy := sys.modules.get("numpy.random"):
        states["numpy"] = repr(numpy.get_state(legacy=False))
    return states


def is_generator(value: Any) -> bool:
    numpy = sys.modules.get("numpy.random")
    names = ("Generator", "RandomState", "SeedSequence") if numpy else ()
    return type(value) in (random.Random, *(getattr(numpy, name) for name in names))


def list_generators(
    value: Any, is_own: Callable[[str], bool], depth: int = _DEPTH_MAX
) -> list[Any]:
    """Find the random generators in a value. The search covers the value itself, dicts with string
    keys, and the attributes of objects whose class comes from a module for which `is_own` is true.

    Lists are not searched, since each call is assumed to pick its own generator from a list.
    """
    if is_generator(value):
        return [value]
    is_holder = type(value) is SimpleNamespace or is_own(type(value).__module__)
    entries = getattr(value, "__dict__", None) if is_holder else value
    if not depth or type(entries) is not dict or len(entries) > _NAMES_MAX:
        return []
    parts = (part for name, part in entries.items() if type(name) is str)
    return [generator for part in parts for generator in list_generators(part, is_own, depth - 1)]


def vary(value: Any, generators: list[Any]) -> Any:
    """Reseed `generators`, which are this call's copies of the generators in the global `value`.

    Otherwise all calls would draw the same numbers. The first call keeps the original state.
    Returns `value`.
    """
    if SEEDS.number:
        for generator in generators:
            _reseed(generator, SEEDS.number)
    return value


def copy_state(source: Any, target: Any) -> None:
    """Give the generator `target` the state of `source`, which has the same type."""
    if type(source).__name__ == "SeedSequence":
        target.__init__(**source.state)
    elif type(source) is random.Random:
        target.setstate(source.getstate())
    else:
        target.__init__(source._bit_generator)


def _reseed(generator: Any, number: int) -> None:
    if type(generator).__name__ == "SeedSequence":
        spawned = (generator.n_children_spawned + number * _CHILDREN_PER_CALL) % (2**31 - 1)
        generator.__init__(**generator.state | {"n_children_spawned": spawned})
        return
    entropy = [number, *(int(generator.random() * 2**32) for _ in range(4))]
    if type(generator) is random.Random:
        generator.seed(str(entropy))
    else:
        generator.__init__(type(generator._bit_generator)(entropy))
