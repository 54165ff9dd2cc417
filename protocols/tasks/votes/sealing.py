"""Encrypts a seller's answers to a voted task so that only the buyer can read them before the
reveal.

The salt derives from a secret that seller and buyer share, so the buyer knows it without a message.
The answers are encrypted by a key stream from the salt and the commitment (the seal), and go into
the log only once: to reveal them, the seller publishes the salt.
"""

import hashlib
import hmac

from identity import cbor

Place = tuple[bytes, bytes, bytes, int, bytes]
"""Network, committee, task, round, and the seller whose answers they are."""


def derive_salt(shared: bytes, task: bytes, round: int) -> bytes:
    """One round's salt. `shared` is the secret of seller and buyer (`identity.sealing.agree`)."""
    return hmac.digest(shared, b"econode/vote" + task + round.to_bytes(2), "sha256")


def compute_vote_commitment(place: Place, answers: bytes, salt: bytes) -> bytes:
    """The commitment to the answers. It covers the seller's key, so nobody can copy it."""
    return hashlib.sha256(cbor.encode(["econode/vote", *place, answers, salt])).digest()


def hide(answers: bytes, seal: bytes, salt: bytes) -> bytes:
    """Encrypt or decrypt answers. The key stream depends on the commitment `seal`, so different
    answers never share a stream.
    """
    stream = hashlib.shake_256(b"econode/vote-stream" + salt + seal).digest(len(answers))
    return bytes(a ^ b for a, b in zip(answers, stream, strict=True))


def open_hidden(place: Place, hidden: bytes, seal: bytes, salt: bytes) -> bytes | None:
    """Decrypt the answers; None if they do not match the commitment with this salt."""
    answers = hide(hidden, seal, salt)
    if compute_vote_commitment(place, answers, salt) == seal:
        return answers
    return None
