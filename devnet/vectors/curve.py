"""Makes Ed25519 signatures that are invalid on purpose: points of small order, S out of range.

The forgeries are found by trying which signatures a library without these checks accepts. OpenSSL,
used through `cryptography`, accepts keys of small order, and stands for all libraries that do.
"""

import hashlib
from collections.abc import Iterator

import nacl.bindings
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

ORDER = (1 << 252) + 27742317777372353535851937790883648493
SMALL_ORDER = tuple(
    bytes.fromhex(text)
    for text in (
        "0100000000000000000000000000000000000000000000000000000000000000",
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "0000000000000000000000000000000000000000000000000000000000000000",
        "0000000000000000000000000000000000000000000000000000000000000080",
        "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
        "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc85",
        "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
        "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac03fa",
    )
)
"""The eight points whose order divides 8: of order 1, 2, 4, 4, 8, 8, 8 and 8."""
NOT_CANONICAL = tuple(
    bytes.fromhex(text)
    for text in (
        "0100000000000000000000000000000000000000000000000000000000000080",
        "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff",
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff",
    )
)
"""Second encodings of points of small order: y is not below p, or x is zero and has a sign."""


def add_order(signature: bytes) -> bytes | None:
    """Add the group's order L to the signature's S, which RFC 8032 section 5.1.7 forbids.

    Returns None if the sum does not fit into 32 bytes.
    """
    scalar = int.from_bytes(signature[32:], "little") + ORDER
    if scalar < 1 << 256:
        return signature[:32] + scalar.to_bytes(32, "little")
    return None


def forge(key: bytes, message: bytes) -> Iterator[bytes]:
    """Yield forged signatures for a small-order key, valid unless a verifier refuses such keys."""
    for point in SMALL_ORDER:
        signature = point + bytes(32)
        try:
            Ed25519PublicKey.from_public_bytes(key).verify(signature, message)
        except (InvalidSignature, ValueError):
            continue
        yield signature


_P = (1 << 255) - 19
_D = -121665 * pow(121666, -1, _P) % _P
_SQRT_MINUS_1 = pow(2, (_P - 1) // 4, _P)
_BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
_MIXED = 4
_NO_POINTS = 3


def encode_base58(data: bytes) -> str:
    """base58btc, with leading zeros kept."""
    number = int.from_bytes(data)
    digits = ""
    while number:
        number, rest = divmod(number, 58)
        digits = _BASE58[rest] + digits
    return "1" * (len(data) - len(data.lstrip(b"\0"))) + digits


def _decompress(data: bytes) -> tuple[int, int] | None:
    """The point (x, y) of an encoding (RFC 8032 section 5.1.3), or None."""
    y = int.from_bytes(data, "little") & ((1 << 255) - 1)
    square = (y * y - 1) * pow(_D * y * y + 1, -1, _P) % _P
    x = pow(square, (_P + 3) // 8, _P)
    if (x * x - square) % _P:
        x = x * _SQRT_MINUS_1 % _P
    if (x * x - square) % _P:
        return None
    return (-x % _P if x & 1 != data[31] >> 7 else x), y


def _add(one: tuple[int, int], other: tuple[int, int]) -> tuple[int, int]:
    (x1, y1) = one
    (x2, y2) = other
    product = _D * x1 * x2 * y1 * y2
    x = (x1 * y2 + x2 * y1) * pow(1 + product, -1, _P) % _P
    return x, (y1 * y2 + x1 * x2) * pow(1 - product, -1, _P) % _P


def list_mixed(public: bytes) -> Iterator[bytes]:
    """Yield sums of the key `public` and a point of small order. They are on the curve, but outside
    of the prime-order subgroup.
    """
    point = _decompress(public)
    assert point is not None
    for small in SMALL_ORDER[1 : 1 + _MIXED]:
        other = _decompress(small)
        assert other is not None
        x, y = _add(point, other)
        yield (y | (x & 1) << 255).to_bytes(32, "little")


def list_no_points() -> list[bytes]:
    """Return a few 32-byte strings that do not encode a point of the curve."""
    tried = (number.to_bytes(32, "little") for number in range(2, 100))
    return [data for data in tried if _decompress(data) is None][:_NO_POINTS]


def sign_mixed(seed: bytes, public: bytes, message: bytes, small: bytes) -> bytes:
    """A signature with the point `small` added to its R. It is valid by the equation of RFC 8032
    with the cofactor, but not by the one without it."""
    nonce = int.from_bytes(hashlib.sha512(seed + message).digest(), "little") % ORDER
    base = nacl.bindings.crypto_scalarmult_ed25519_base_noclamp(nonce.to_bytes(32, "little"))
    mixed = nacl.bindings.crypto_core_ed25519_add(base, small)
    factor = int.from_bytes(hashlib.sha512(mixed + public + message).digest(), "little")
    scalar = (nonce + factor * _read_secret(seed)) % ORDER
    return mixed + scalar.to_bytes(32, "little")


def _read_secret(seed: bytes) -> int:
    """The secret scalar of a seed (RFC 8032 section 5.1.5)."""
    digest = bytearray(hashlib.sha512(seed).digest()[:32])
    digest[0] &= 248
    digest[31] = digest[31] & 127 | 64
    return int.from_bytes(digest, "little")


def sign_without_nonce(seed: bytes, public: bytes, message: bytes) -> bytes:
    """A signature whose R is the neutral element: the equation of RFC 8032 holds, with S = k * a.
    It reveals its signer's secret."""
    point = SMALL_ORDER[0]
    factor = int.from_bytes(hashlib.sha512(point + public + message).digest(), "little")
    scalar = factor * _read_secret(seed) % ORDER
    return point + scalar.to_bytes(32, "little")
