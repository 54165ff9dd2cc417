"""Encodes and safely rebuilds numpy's named results, polynomials and random generators.

They may be part of a function's result from an untrusted machine, so they are not unpickled, but
rebuilt from validated parts. Arrays are handled by `writing_numpy.py` and `reading.py`.
"""

from importlib import import_module
from typing import Any

from econode.values.libraries.kind import (
    LibraryKind,
    build_named_tuple,
    expect_array,
    expect_integer,
    qualify_names,
    require,
    split_named_tuple,
)
from econode.values.tree import expect

_SEED_WORDS_MAX = 256
"""The size limit of a `SeedSequence`, in 32-bit words. numpy needs quadratic time to mix them."""


def _build_polynomial(cls: type, coefficients: Any, domain: Any, window: Any, symbol: str) -> Any:
    rows = (expect_array(part, "fcO", (None,)) for part in (coefficients, domain, window))
    return cls(*rows, symbol=expect(symbol, str))


def _split_seed(seed: Any) -> tuple[Any, ...]:
    return seed.entropy, seed.spawn_key, seed.pool_size, seed.n_children_spawned


def _build_seed(cls: type, entropy: Any, spawn_key: Any, pool_size: int, spawned: int) -> Any:
    is_row = isinstance(entropy, list | tuple) or getattr(entropy, "ndim", 0) == 1
    for number in (*(entropy if is_row else [entropy]), *expect(spawn_key, tuple)):
        expect_integer(number, 0, 1 << 32 * _SEED_WORDS_MAX)
    pool_size = expect_integer(pool_size, 4, _SEED_WORDS_MAX)
    return cls(entropy, spawn_key=spawn_key, pool_size=pool_size, n_children_spawned=spawned)


def _build_bit_generator(cls: type, seed: Any, state: dict[str, Any]) -> Any:
    """Rebuild a bit generator, and validate its state: numpy uses its positions as unchecked
    indices, and some draws never end if all bits stay zero.
    """
    if seed is None:
        bit_generator = cls(0)
        # Seed as RandomState(number) does, which leaves no seed sequence.
        bit_generator._legacy_seeding(0)
    else:
        bit_generator = cls(expect(seed, import_module("numpy.random").SeedSequence))
    for part in expect(expect(state, dict)["state"], dict).values():
        expect(part, int, import_module("numpy").ndarray)  # a huge range could fill the memory
    bit_generator.state = state
    state = bit_generator.state
    if cls.__name__ == "MT19937":
        expect_integer(state["state"]["pos"], 0, len(state["state"]["key"]))
        require(state["state"]["key"][1:].any(), "a key that is not zero")
    if cls.__name__ == "Philox":
        expect_integer(state["buffer_pos"], 0, len(state["buffer"]))
    if cls.__name__.startswith("PCG64"):
        require(state["state"]["inc"] % 2, "an odd increment")
    return bit_generator


def _build_generator(cls: type, bit_generator: Any) -> Any:
    return cls(expect(bit_generator, import_module("numpy.random").BitGenerator))


def _split_random_state(random: Any) -> tuple[Any, ...]:
    state = random.get_state(legacy=False)
    return random._bit_generator, state["has_gauss"], state["gauss"]


def _build_random_state(cls: type, bit_generator: Any, has_gauss: int, gauss: float) -> Any:
    random = _build_generator(cls, bit_generator)
    random.set_state({**bit_generator.state, "has_gauss": has_gauss, "gauss": gauss})
    return random


_RESULTS = {
    "numpy.linalg._linalg": "EigResult EighResult QRResult SlogdetResult SVDResult",
    "numpy.lib._arraysetops_impl": "UniqueAllResult UniqueCountsResult UniqueInverseResult",
}

KINDS = {
    "numpy_result": LibraryKind(qualify_names(_RESULTS), split_named_tuple, build_named_tuple),
    "polynomial": LibraryKind(
        qualify_names(
            {"numpy.polynomial": "Chebyshev Hermite HermiteE Laguerre Legendre Polynomial"}
        ),
        lambda value: (value.coef, value.domain, value.window, value.symbol),
        _build_polynomial,
    ),
    "poly1d": LibraryKind(
        qualify_names({"numpy": "poly1d"}),
        lambda value: (value.coeffs, value.variable),
        lambda cls, row, name: cls(expect_array(row, "iufc", (None,)), variable=expect(name, str)),
    ),
    "seed": LibraryKind(qualify_names({"numpy.random": "SeedSequence"}), _split_seed, _build_seed),
    "bit_generator": LibraryKind(
        qualify_names({"numpy.random": "MT19937 PCG64 PCG64DXSM Philox SFC64"}),
        lambda value: (value.seed_seq, value.state),
        _build_bit_generator,
    ),
    "generator": LibraryKind(
        qualify_names({"numpy.random": "Generator"}),
        lambda value: (value.bit_generator,),
        _build_generator,
    ),
    "random_state": LibraryKind(
        qualify_names({"numpy.random": "RandomState"}), _split_random_state, _build_random_state
    ),
}
CONSTANTS = qualify_names(
    {
        "numpy": """bool int8 int16 int32 int64 uint8 uint16 uint32 uint64 float16 float32 float64
            complex64 complex128 number absolute exp expm1 log log1p log2 log10 sqrt square tanh
            max mean median min"""
    }
)
