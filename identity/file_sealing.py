"""Encrypts (seals) the files of a task with an encrypted input, so that only the nodes that are
given the task's key can read them.

A sealed file has a head (LABEL, a seed and a salt of 32 bytes each), followed by the content in
segments, each encrypted by ChaCha20-Poly1305. The file's owner derives a base key from its secret
and the seed, as for a blob (`identity/sealing.py`). A file that a task returns has the seed of the
task's input, so the owner can decrypt it too.

The salt is derived from the base key and the content, and the file's own key from the base key and
the salt. So equal contents give equal bytes, and one file's key decrypts no other file.

A task's input carries the keys of the files that it names, before its content, and is encrypted
together with them.
"""

import hmac
from collections.abc import Iterable, Iterator, Mapping

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from identity import sealing
from identity.errors import InvalidSeal

LABEL = b"econode-sealed-f"
KEYS_LABEL = b"econode/file-keys/1\n"
_KEY_BYTES = 32
_TAG_BYTES = 16
HEAD_BYTES = len(LABEL) + 2 * _KEY_BYTES
SEGMENT_BYTES = 256 << 10
SEALED_SEGMENT_BYTES = SEGMENT_BYTES + _TAG_BYTES


def is_sealed_file(head: bytes) -> bool:
    return len(head) >= HEAD_BYTES and head.startswith(LABEL)


def make_head(secret: bytes, digest: bytes) -> tuple[bytes, bytes]:
    """Compute the head and the key for encrypting a file of the owner of `secret`. `digest` is the
    SHA-256 of the file's content.
    """
    blob_head = sealing.LABEL + hmac.digest(secret, LABEL + digest, "sha256")
    blob_head = blob_head.ljust(sealing.HEAD_BYTES, b"\0")
    return make_result_head(sealing.derive_key(secret, blob_head), blob_head, digest)


def make_result_head(key: bytes, blob: bytes, digest: bytes) -> tuple[bytes, bytes]:
    """Compute the head and the key for encrypting a file that a task returns. `blob` is the task's
    encrypted input, `key` decrypts it, and `digest` is the SHA-256 of the file's content.
    """
    salt = hmac.digest(key, b"salt" + digest, "sha256")
    seed = blob[len(sealing.LABEL) :][:_KEY_BYTES]
    return LABEL + seed + salt, _derive_salted_key(key, salt)


def derive_file_key(secret: bytes, head: bytes) -> bytes:
    """The key of a file that the owner of `secret` sealed, or that one of its tasks returned."""
    key = sealing.derive_key(secret, sealing.LABEL + head[len(LABEL) : HEAD_BYTES])
    return _derive_salted_key(key, head[HEAD_BYTES - _KEY_BYTES : HEAD_BYTES])


def compute_sealed_size(size: int) -> int:
    segments = max(1, -(-size // SEGMENT_BYTES))
    return HEAD_BYTES + size + _TAG_BYTES * segments


def compute_plain_size(sealed_size: int) -> int:
    body = sealed_size - HEAD_BYTES
    segments = -(-body // SEALED_SEGMENT_BYTES)
    return max(0, body - _TAG_BYTES * segments)


def encrypt_segments(key: bytes, size: int, segments: Iterable[bytes]) -> Iterator[bytes]:
    """Encrypt a content of `size` bytes that comes in pieces of SEGMENT_BYTES, at least one."""
    cipher = ChaCha20Poly1305(key)
    for index, segment in enumerate(segments):
        yield cipher.encrypt(_make_nonce(index, size), segment, None)


def decrypt_segments(key: bytes, sealed_size: int, segments: Iterable[bytes]) -> Iterator[bytes]:
    """Decrypt what follows the head, in pieces of SEALED_SEGMENT_BYTES. Raises InvalidSeal."""
    cipher = ChaCha20Poly1305(key)
    size = compute_plain_size(sealed_size)
    for index, segment in enumerate(segments):
        try:
            yield cipher.decrypt(_make_nonce(index, size), segment, None)
        except InvalidTag:
            raise InvalidSeal("the key does not open this file") from None


def join_keys(keys: Mapping[bytes, bytes], data: bytes) -> bytes:
    """Prefix a task's input `data` with the keys of at most 255 files. `keys` maps each file's
    Merkle root to its key.
    """
    pairs = (root + key for root, key in sorted(keys.items()))
    if keys:
        return b"".join([KEYS_LABEL, len(keys).to_bytes(), *pairs, data])
    return data


def split_keys(data: bytes) -> tuple[dict[bytes, bytes], bytes]:
    """Undo `join_keys`. Any other bytes are an input without keys."""
    start = len(KEYS_LABEL) + 1
    pair_bytes = 2 * _KEY_BYTES
    end = start + pair_bytes * int.from_bytes(data[start - 1 : start])
    if not data.startswith(KEYS_LABEL) or not start < end <= len(data):
        return {}, data
    pairs = (data[offset : offset + pair_bytes] for offset in range(start, end, pair_bytes))
    return {pair[:_KEY_BYTES]: pair[_KEY_BYTES:] for pair in pairs}, data[end:]


def _derive_salted_key(key: bytes, salt: bytes) -> bytes:
    return hmac.digest(key, LABEL + salt, "sha256")


def _make_nonce(index: int, size: int) -> bytes:
    """The nonce covers the content's size, so that a file cannot be cut short."""
    return index.to_bytes(4) + size.to_bytes(8)
