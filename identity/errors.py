"""Errors for invalid bytes from outside, by the layer that refuses them."""

from econode.problem import EconodeError as EconodeError
from econode.problem import InvalidBytes as InvalidBytes
from econode.problem import InvalidSchema as InvalidSchema


class InvalidCbor(InvalidBytes):
    layer = "cbor"


class BrokenCbor(InvalidCbor):
    """Bytes that are not well-formed CBOR, or have too many items. No release of Econode sends such
    bytes, so a difference of versions cannot explain them.
    """


class InvalidSignature(InvalidBytes):
    layer = "cose"


class ForgedSignature(InvalidSignature):
    """A signature by another key, or over other data.

    A peer that verifies what it forwards never sends one.
    """


class InvalidCertificate(InvalidBytes):
    layer = "semantics"


class InvalidSeal(EconodeError):
    """An encrypted blob or key cannot be decrypted; the message says why."""


class InvalidKey(EconodeError):
    """A key, or a key file, that cannot be used; the message says why."""
