"""Ed25519 keys and the libp2p PeerId derived from them.

An account, a peer and a committee member are the same thing: a 32-byte Ed25519 public key. All code
signs and verifies through this module: libsodium (through PyNaCl) refuses small-order keys and
non-canonical S.

RFC 8032 section 5.1.7 allows two verification equations. libsodium 1.0 uses the one without the
cofactor. Later releases use the other, which also accepts signatures whose signer added a point of
small order to R. All nodes must agree on whether a signature is valid, whichever libsodium they
run. So `verify` also requires that the key and the signature's point R lie in the prime-order
subgroup, where both equations give the same answer.

A key file is either the 32-byte seed in a PEM block, or the seed sealed by
ChaCha20-Poly1305 under a key derived from a pass phrase by Argon2id (RFC 9106).
"""

import base64
import functools
import os
from dataclasses import dataclass, field

import base58
import nacl.bindings
import nacl.exceptions
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from identity.errors import ForgedSignature, InvalidKey, InvalidSignature

PUBLIC_KEY_BYTES = 32
SIGNATURE_BYTES = 64
SEED_BYTES = 32

# libp2p peer-ids spec: identity multihash of the protobuf {Type: Ed25519, Data: key}.
_PEER_ID_PREFIX = bytes.fromhex("002408011220")
PEER_ID_BYTES = len(_PEER_ID_PREFIX) + PUBLIC_KEY_BYTES

_PLAIN_LABEL = "ECONODE ED25519 SEED"
_SEALED_LABEL = "ECONODE SEALED ED25519 SEED"
_ARGON2_MEMORY_KIB = 64 * 1024
_ARGON2_PASSES = 3
_SALT_BYTES = 16
_NONCE_BYTES = 12


@dataclass(frozen=True, slots=True)
class PrivateKey:
    """A signing key. `repr` never shows the seed."""

    seed: bytes = field(repr=False)
    public: bytes = field(init=False)
    _expanded: bytes = field(init=False, repr=False)

    def __post_init__(self) -> None:
        if len(self.seed) != SEED_BYTES:
            raise InvalidKey(f"a seed has {SEED_BYTES} bytes, this one {len(self.seed)}")
        public, expanded = nacl.bindings.crypto_sign_seed_keypair(self.seed)
        object.__setattr__(self, "public", public)
        object.__setattr__(self, "_expanded", expanded)

    @classmethod
    def generate(cls) -> PrivateKey:
        return cls(os.urandom(SEED_BYTES))

    def sign(self, message: bytes) -> bytes:
        """The 64-byte Ed25519 signature of `message` (RFC 8032, deterministic)."""
        return nacl.bindings.crypto_sign(message, self._expanded)[:SIGNATURE_BYTES]


def verify(public: bytes, message: bytes, signature: bytes) -> None:
    """Raise InvalidSignature unless `signature` is `public`'s over `message`."""
    if len(public) != PUBLIC_KEY_BYTES or len(signature) != SIGNATURE_BYTES:
        raise InvalidSignature("a key has 32 bytes and a signature 64")
    if not _fits(public, message, signature):
        raise ForgedSignature("the signature does not fit the key and the message")
    if not _is_valid_point(public):
        raise InvalidSignature("the key is not of Ed25519's prime-order subgroup")
    if HAS_COFACTOR and not nacl.bindings.crypto_core_ed25519_is_valid_point(signature[:32]):
        raise InvalidSignature("R is not of Ed25519's prime-order subgroup")


def _fits(public: bytes, message: bytes, signature: bytes) -> bool:
    """Whether libsodium accepts the signature, before this module's further checks."""
    try:
        nacl.bindings.crypto_sign_open(signature + message, public)
    except nacl.exceptions.BadSignatureError:
        return False
    return True


@functools.lru_cache(maxsize=4_096)  # only keys that have signed something come here
def _is_valid_point(public: bytes) -> bool:
    return bool(nacl.bindings.crypto_core_ed25519_is_valid_point(public))


TELLING_MESSAGE = b"econode: with the cofactor?"
TELLING_KEY = bytes.fromhex("dd6940ea78617cf3a1fdc2179e00b7f6998893e7456afaa5d4d30bb06be2f9a3")
TELLING_SIGNATURE = bytes.fromhex(
    "b61c642a7bbd74728dcc27329be61dd7c9ec57351ad3e45d758e5632991817c2"
    "414235f9f47ca4bba0147e9b893712057987b19459b59b67fece0d6cf1dbb70b"
)
"""A test signature that tells the two verification equations apart. A point of order 8 was added to
its R, so only the equation with the cofactor accepts it.
"""
HAS_COFACTOR = _fits(TELLING_KEY, TELLING_MESSAGE, TELLING_SIGNATURE)
"""Whether this machine's libsodium verifies with the cofactor. If so, `verify` must check R itself,
in order to refuse signatures like the test signature.
"""


def check_public_key(public: bytes) -> None:
    """Raise InvalidKey unless `public` is a point of the prime-order subgroup."""
    if len(public) != PUBLIC_KEY_BYTES:
        raise InvalidKey(f"a public key has {PUBLIC_KEY_BYTES} bytes, this one {len(public)}")
    if not nacl.bindings.crypto_core_ed25519_is_valid_point(public):
        raise InvalidKey("not a point of Ed25519's prime-order subgroup")


@functools.lru_cache(maxsize=4_096)  # the same few keys are named in every fact
def compute_peer_id(public: bytes) -> str:
    """The libp2p PeerId of an Ed25519 key, in base58btc ("12D3Koo...").

    Raises InvalidKey on another length: base58 takes quadratic time, so its input is bounded.
    """
    if len(public) != PUBLIC_KEY_BYTES:
        raise InvalidKey(f"a public key has {PUBLIC_KEY_BYTES} bytes, this one {len(public)}")
    return base58.b58encode(_PEER_ID_PREFIX + public).decode()


def parse_peer_id(text: str) -> bytes:
    """The public key inside a PeerId; raises InvalidKey when it is not an Ed25519 one."""
    try:
        public = base58.b58decode(text[:64])[len(_PEER_ID_PREFIX) :]  # it takes quadratic time
    except ValueError:
        raise InvalidKey(f"{text[:64]!r} is not a PeerId: not base58btc") from None
    if len(public) == PUBLIC_KEY_BYTES and compute_peer_id(public) == text:
        return public
    raise InvalidKey(f"{text[:64]!r} is not the PeerId of an Ed25519 key")


def dump_private_key(key: PrivateKey, passphrase: str | None = None) -> str:
    """The key file's text; sealed when a pass phrase is given."""
    if passphrase is None:
        return _armor(_PLAIN_LABEL, key.seed)
    salt = os.urandom(_SALT_BYTES)
    nonce = os.urandom(_NONCE_BYTES)
    box = ChaCha20Poly1305(_derive_encryption_key(passphrase, salt))
    sealed = box.encrypt(nonce, key.seed, key.public)
    return _armor(_SEALED_LABEL, salt + nonce + sealed + key.public)


def load_private_key(text: str, passphrase: str | None = None) -> PrivateKey:
    """The key of a key file's text. Raises InvalidKey, saying what to do."""
    label, data = _unarmor(text)
    if label == _PLAIN_LABEL:
        return PrivateKey(data)
    return _open_sealed(data, passphrase)


def load_public_key(text: str) -> bytes:
    """The public key of a key file's text; a sealed file needs no pass phrase for it.

    An encrypted file stores the public key in the clear, and that copy is authenticated only when
    the file is decrypted. Raises InvalidKey.
    """
    label, data = _unarmor(text)
    if label == _PLAIN_LABEL:
        return PrivateKey(data).public
    public = data[-PUBLIC_KEY_BYTES:]
    check_public_key(public)
    return public


def _unarmor(text: str) -> tuple[str, bytes]:
    lines = [line.strip() for line in text.strip().splitlines()]
    if not lines or not lines[0].startswith("-----BEGIN "):
        raise InvalidKey("not a key file: it does not begin with '-----BEGIN ECONODE ...'")
    label = lines[0].removeprefix("-----BEGIN ").removesuffix("-----")
    if len(lines) < 3 or lines[-1] != f"-----END {label}-----":
        raise InvalidKey("the key file is cut off: its last line is not the matching END line")
    try:
        data = base64.b64decode("".join(lines[1:-1]), validate=True)
    except ValueError:
        raise InvalidKey("the key file is damaged: not base64") from None
    if label not in (_PLAIN_LABEL, _SEALED_LABEL):
        raise InvalidKey(f"a key file of unknown kind {label!r}")
    return label, data


def is_sealed(text: str) -> bool:
    return text.lstrip().startswith(f"-----BEGIN {_SEALED_LABEL}-----")


def _open_sealed(data: bytes, passphrase: str | None) -> PrivateKey:
    if passphrase is None:
        raise InvalidKey("the key file is sealed: give its pass phrase in ECONODE_PASSPHRASE")
    salt = data[:_SALT_BYTES]
    rest = data[_SALT_BYTES:-PUBLIC_KEY_BYTES]
    public = data[-PUBLIC_KEY_BYTES:]
    try:
        box = ChaCha20Poly1305(_derive_encryption_key(passphrase, salt))
        return PrivateKey(box.decrypt(rest[:_NONCE_BYTES], rest[_NONCE_BYTES:], public))
    except InvalidTag, ValueError:
        raise InvalidKey("the pass phrase does not open this key file") from None


def _derive_encryption_key(passphrase: str, salt: bytes) -> bytes:
    kdf = Argon2id(
        salt=salt, length=32, iterations=_ARGON2_PASSES, lanes=1, memory_cost=_ARGON2_MEMORY_KIB
    )
    # A pass phrase from the environment may hold bytes that are not UTF-8: keep them.
    return kdf.derive(passphrase.encode(errors="surrogateescape"))


def _armor(label: str, data: bytes) -> str:
    body = base64.b64encode(data).decode()
    lines = [body[i : i + 64] for i in range(0, len(body), 64)]
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])
