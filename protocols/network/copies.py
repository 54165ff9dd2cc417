"""Proves to a node that another process runs with its key, as after cloning its machine.

A peer that has several connections from one key carries tokens between them. Each token has a new
nonce, echoes the nonce of the token that it answers, and is authenticated with the node's key. A
token that this process did not issue, but that echoes one that it did, was made by another process
since. So neither a restart, nor a second address, nor a lying peer can cause an alarm.
"""

import hmac

from identity.keys import PrivateKey
from protocols.bounded import put_newest

FEATURE = "copies"
NONCE_BYTES = 16
TOKEN_BYTES = 2 * NONCE_BYTES + 32
FIRST_TOKEN = bytes(TOKEN_BYTES)
NONCES_MAX = 4_096
"""The most issued nonces that are kept. The oldest go first, so a token of this process is never
forgotten before the one that it echoes.
"""


class CopyCheck:
    """Issues and checks the tokens of one process. `scope` keeps networks apart."""

    def __init__(self, key: PrivateKey, scope: bytes) -> None:
        self._secret = hmac.digest(key.seed, b"econode/copies" + scope, "sha256")
        self._issued_ms: dict[bytes, int] = {}
        self.copy_seen_ms: int | None = None
        """The latest time at or after which a copy is proven to have run."""

    def answer(self, token: bytes, nonce: bytes, now_ms: int) -> bytes:
        """Check any bytes as a token, and return the next token. `nonce` must be random."""
        received_nonce = bytes(NONCE_BYTES)
        body = token[: 2 * NONCE_BYTES]
        if hmac.compare_digest(token, self._append_mac(body)):
            received_nonce = body[:NONCE_BYTES]
            echo_issued_ms = self._issued_ms.get(body[NONCE_BYTES:])
            if echo_issued_ms is not None and received_nonce not in self._issued_ms:
                self.copy_seen_ms = max(echo_issued_ms, self.copy_seen_ms or 0)
        put_newest(self._issued_ms, nonce, now_ms, NONCES_MAX)
        return self._append_mac(nonce + received_nonce)

    def _append_mac(self, body: bytes) -> bytes:
        return body + hmac.digest(self._secret, body, "sha256")
