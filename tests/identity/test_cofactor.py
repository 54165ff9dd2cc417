"""Libraries that verify with the cofactor, and those without, come to one judgement."""

import hashlib

import pytest
from nacl import bindings

from devnet.vectors.fixtures import curve
from identity import keys
from identity.errors import InvalidSignature

KEY = keys.PrivateKey(bytes(range(32)))
NEUTRAL = curve.SMALL_ORDER[0]


def multiply(point, factor):
    """By doubling and adding: the library's own refuses points outside of the subgroup."""
    found = NEUTRAL
    for bit in f"{factor:b}":
        found = bindings.crypto_core_ed25519_add(found, found)
        if bit == "1":
            found = bindings.crypto_core_ed25519_add(found, point)
    return found


def fits_with_cofactor(public, message, signature):
    """RFC 8032 section 5.1.7: [8][S]B = [8]R + [8][k]A."""
    point, scalar = signature[:32], signature[32:]
    digest = hashlib.sha512(point + public + message).digest()
    factor = bindings.crypto_core_ed25519_scalar_reduce(digest)
    hashed = multiply(public, int.from_bytes(factor, "little"))
    rest = bindings.crypto_core_ed25519_sub(
        bindings.crypto_scalarmult_ed25519_base_noclamp(scalar), hashed
    )
    rest = bindings.crypto_core_ed25519_sub(rest, point)
    for _ in range(3):
        rest = bindings.crypto_core_ed25519_add(rest, rest)
    return rest == NEUTRAL


@pytest.fixture(params=[False, True], ids=["without", "with"])
def library(request, monkeypatch):
    """Both kinds of libraries, whichever this machine has."""
    if request.param != keys.HAS_COFACTOR:
        assert request.param, "a release of libsodium with the cofactor: the other one is history"
        monkeypatch.setattr(keys, "_fits", fits_with_cofactor)
        monkeypatch.setattr(keys, "HAS_COFACTOR", True)
    return request.param


def test_the_telling_signature_tells(library):
    telling = (keys.TELLING_KEY, keys.TELLING_MESSAGE, keys.TELLING_SIGNATURE)
    assert keys._fits(*telling) == library
    with pytest.raises(InvalidSignature):
        keys.verify(*telling)


@pytest.mark.parametrize("small", curve.SMALL_ORDER[1:], ids=bytes.hex)
def test_signatures_on_which_they_differ_are_refused(library, small):
    signature = curve.sign_mixed(KEY.seed, KEY.public, b"m", small)
    assert keys._fits(KEY.public, b"m", signature) == library
    with pytest.raises(InvalidSignature):
        keys.verify(KEY.public, b"m", signature)


def test_keys_on_which_they_differ_are_refused(library):
    """Without the cofactor one signature in eight fits such a key, with it all do."""
    refused = 0
    for mixed in curve.list_mixed(KEY.public):
        for number in range(40):
            signature = curve.sign_mixed(KEY.seed, mixed, b"%d" % number, NEUTRAL)
            refused += keys._fits(mixed, b"%d" % number, signature)
            with pytest.raises(InvalidSignature):
                keys.verify(mixed, b"%d" % number, signature)
    assert refused


def test_usual_signatures_are_taken(library):
    for number in range(10):
        keys.verify(KEY.public, b"%d" % number, KEY.sign(b"%d" % number))
