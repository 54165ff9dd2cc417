"""Encrypts (seals) blobs, such as a task's input, so that only chosen accounts can read them.

A blob is encrypted only once, however many readers it has. Its key is derived from its owner's
secret and from a seed of 32 bytes at its start, so the owner keeps no list of keys. Each reader is
given the key in a sealed box (libsodium's, over X25519) for its own Ed25519 key. A reader that runs
the task seals its result with the same key.

Sealing is deterministic: the same owner seals the same content to the same bytes. So a repeated
request sends the same blob, and a checker need only compare digests. Others see when two blobs of
an owner are equal, and how long they are.

A sealed blob is LABEL, the seed, a nonce of 12 bytes, and the ChaCha20-Poly1305 ciphertext.
"""

import hashlib
import hmac
from typing import Literal

import nacl.bindings
import nacl.exceptions
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from nacl.public import PrivateKey as BoxSecret
from nacl.public import PublicKey as BoxKey
from nacl.public import SealedBox

from identity.errors import InvalidSeal
from identity.keys import PrivateKey

LABEL = b"econode-sealed-1"
_SEED_BYTES = 32
_NONCE_BYTES = 12
_TAG_BYTES = 16
HEAD_BYTES = len(LABEL) + _SEED_BYTES + _NONCE_BYTES
OVERHEAD_BYTES = HEAD_BYTES + _TAG_BYTES
BOX_BYTES = 80
"""The size of a sealed box that holds a key of 32 bytes."""

Purpose = Literal["input", "output"]


def is_sealed(data: bytes) -> bool:
    """Whether a blob, or its first bytes, look like a sealed one."""
    return data.startswith(LABEL)


def seal(secret: bytes, data: bytes) -> bytes:
    """Encrypt `data` for the owner of `secret`. Each content gets its own key, which `derive_key`
    can compute again from the sealed blob.
    """
    seed = hmac.digest(secret, data, "sha256")
    return _seal(_derive(secret, seed), seed, data, "input")


def seal_result(key: bytes, blob: bytes, result: bytes) -> bytes:
    """Seal the result of a task whose sealed input is `blob`. Equal results give equal bytes."""
    return _seal(key, _get_seed(blob), result, "output")


def derive_key(secret: bytes, blob: bytes) -> bytes:
    """The key of a blob that the owner of `secret` sealed. It also works for the sealed result of a
    task whose input that blob was. Raises InvalidSeal.
    """
    return _derive(secret, _get_seed(blob))


def unseal(key: bytes, blob: bytes) -> bytes:
    """The content of a sealed blob. Raises InvalidSeal."""
    _get_seed(blob)  # validates the header
    nonce = blob[HEAD_BYTES - _NONCE_BYTES : HEAD_BYTES]
    try:
        return ChaCha20Poly1305(key).decrypt(nonce, blob[HEAD_BYTES:], None)
    except InvalidTag:
        raise InvalidSeal("the key does not open this blob") from None


def box_key(reader: bytes, key: bytes) -> bytes:
    """Encrypt `key` so that only the account `reader` can open it."""
    box_public_key = BoxKey(nacl.bindings.crypto_sign_ed25519_pk_to_curve25519(reader))
    return SealedBox(box_public_key).encrypt(key)


def open_box(reader: PrivateKey, box: bytes) -> bytes:
    """The key that `box_key` put into a box. Raises InvalidSeal."""
    pair = reader.seed + reader.public
    secret = BoxSecret(nacl.bindings.crypto_sign_ed25519_sk_to_curve25519(pair))
    try:
        key = SealedBox(secret).decrypt(box)
    except nacl.exceptions.CryptoError:
        raise InvalidSeal("the box is for another account, or damaged") from None
    if len(key) != _SEED_BYTES:
        raise InvalidSeal(f"the box holds {len(key)} bytes, a key has {_SEED_BYTES}")
    return key


def agree(me: PrivateKey, other: bytes) -> bytes:
    """A secret shared by two accounts: each computes it from its own key and the other's public
    key.
    """
    pair = me.seed + me.public
    secret = nacl.bindings.crypto_sign_ed25519_sk_to_curve25519(pair)
    point = nacl.bindings.crypto_sign_ed25519_pk_to_curve25519(other)
    shared = nacl.bindings.crypto_scalarmult(secret, point)
    return hashlib.sha256(b"econode/agree" + shared + b"".join(sorted((me.public, other)))).digest()


def _get_seed(blob: bytes) -> bytes:
    if not is_sealed(blob) or len(blob) < HEAD_BYTES:
        raise InvalidSeal("the blob is not sealed")
    return blob[len(LABEL) : len(LABEL) + _SEED_BYTES]


def _derive(secret: bytes, seed: bytes) -> bytes:
    return hmac.digest(secret, LABEL + seed, "sha256")


def _seal(key: bytes, seed: bytes, data: bytes, purpose: Purpose) -> bytes:
    # The nonce follows from the content. So equal contents have equal bytes, and different ones
    # never share a nonce.
    nonce = hmac.digest(key, purpose.encode() + data, "sha256")[:_NONCE_BYTES]
    return b"".join((LABEL, seed, nonce, ChaCha20Poly1305(key).encrypt(nonce, data, None)))
