"""Encrypts ("seals") this node's task inputs, and decrypts sealed inputs and results.

Each sealed blob has its own key. A "box" is that key, encrypted for one reader.
"""

import hashlib
from collections.abc import Callable

from identity import file_sealing, sealing
from identity.errors import InvalidSeal
from identity.keys import PrivateKey

MakeHead = Callable[[bytes], tuple[bytes, bytes]]
"""Takes the SHA-256 of a file's content; returns the header and key of its encrypted form."""


class Seals:
    def __init__(self, key: PrivateKey) -> None:
        self._key = key
        self._secret = hashlib.sha256(b"econode/seal-secret" + key.seed).digest()

    def seal(self, data: bytes) -> bytes:
        """Encrypt `data`. Another node can read it only with a box from `box_key`."""
        return sealing.seal(self._secret, data)

    def open_own(self, blob: bytes) -> bytes | None:
        """Decrypt an input that this node sealed, or its result; None for any other blob."""
        try:
            return sealing.unseal(sealing.derive_key(self._secret, blob), blob)
        except InvalidSeal:
            return None

    def box_key(self, reader: bytes, blob: bytes) -> bytes:
        """Return a box that lets `reader` decrypt `blob`, which this node sealed.

        The first bytes of the blob suffice as the argument. Raises InvalidSeal.
        """
        return sealing.box_key(reader, sealing.derive_key(self._secret, blob))

    def open_given(self, box: bytes, blob: bytes) -> tuple[bytes | None, bytes]:
        """Decrypt `blob` with the key in `box`; returns key and content. Raises InvalidSeal.

        Without a box, returns None and the unchanged blob.
        """
        if not box:
            return None, blob
        key = sealing.open_box(self._key, box)
        _, content = file_sealing.split_keys(sealing.unseal(key, blob))
        return key, content

    def open_file_keys(self, box: bytes, blob: bytes) -> tuple[bytes, dict[bytes, bytes]]:
        """Return the key in `box`, and the keys of the encrypted files that the sealed input `blob`
        names. Raises InvalidSeal.
        """
        key = sealing.open_box(self._key, box)
        file_keys, _ = file_sealing.split_keys(sealing.unseal(key, blob))
        return key, file_keys

    def open_own_input(self, blob: bytes) -> bytes:
        """Decrypt an input that this node sealed, without file keys; empty for any other blob."""
        _, content = file_sealing.split_keys(self.open_own(blob) or b"")
        return content

    def make_file_head(self, digest: bytes) -> tuple[bytes, bytes]:
        """The header and key for encrypting one of the owner's files, given its content's
        SHA-256.
        """
        return file_sealing.make_head(self._secret, digest)

    def derive_file_key(self, head: bytes) -> bytes:
        """The key of a file that this node sealed, or that one of its sealed tasks returned."""
        return file_sealing.derive_file_key(self._secret, head)
