"""The least that a transfer costs in Python: read, encrypt, send, decrypt and write.

Run as a program, this module is the receiver.
"""

import hashlib
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from itertools import count
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

_PIECE_BYTES = 65_000
"""About the most that one message of a link between nodes holds."""
_TAG_BYTES = 16
_TIMEOUT_SECONDS = 60.0
_CIPHER = ChaCha20Poly1305(bytes(32))  # only its cost matters


def _count_nonces() -> Iterator[bytes]:
    return (number.to_bytes(12) for number in count())


def time_copy(source: Path, target: Path, hashes: bool) -> float:
    """The seconds to copy a file to another process over loopback, without that process's start.

    With `hashes`, each side also computes SHA-256 of each piece, as nodes must.
    """
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(_TIMEOUT_SECONDS)
        words = str(server.getsockname()[1]), str(target), str(int(hashes))
        with (
            subprocess.Popen([sys.executable, "-P", __file__, *words]),
            server.accept()[0] as connection,
            source.open("rb") as file,
        ):
            began_s = time.monotonic()
            pieces = iter(partial(file.read, _PIECE_BYTES), b"")
            for piece, nonce in zip(pieces, _count_nonces(), strict=False):
                if hashes:
                    hashlib.sha256(piece).digest()
                connection.sendall(_CIPHER.encrypt(nonce, piece, None))
            connection.shutdown(socket.SHUT_WR)
            connection.recv(1)  # the receiver closes the connection after the file
            return time.monotonic() - began_s


def _receive(port: int, target: Path, hashes: bool) -> None:
    with (
        socket.create_connection(("127.0.0.1", port)) as connection,
        connection.makefile("rb") as stream,
        target.open("wb") as file,
    ):
        messages = iter(partial(stream.read, _PIECE_BYTES + _TAG_BYTES), b"")
        for message, nonce in zip(messages, _count_nonces(), strict=False):
            piece = _CIPHER.decrypt(nonce, message, None)
            if hashes:
                hashlib.sha256(piece).digest()
            file.write(piece)


if __name__ == "__main__":
    _receive(int(sys.argv[1]), Path(sys.argv[2]), sys.argv[3] == "1")
