"""Fingerprints of ranges of authors, to find quickly where two replicas differ.

An author is a peer that writes a log, and a replica is one node's copy of many authors' logs. An
author's place is the SHA-256 of its id, in hexadecimal, and a range is all places with one prefix.
A line is an author together with a digest of its log's state.

The fingerprint of a range is a Merkle hash that depends on its lines alone. Up to BUCKET_LINES_MAX
lines are hashed in order of place. For a larger range, the fingerprints of its sixteen subranges
are hashed, whose prefixes are one digit longer. After a change, only the hashes from there up to
the root are computed again.

Anybody can write a log, so an attacker must not be able to craft logs whose fingerprints collide.
Here that would take a collision of SHA-256 (Merkle, "A digital signature based on a conventional
encryption function", CRYPTO 1987). Other reconciliation protocols add up hashes instead, which
works for ranges with any bounds, but is weaker: an attacker who controls thousands of the terms
finds a colliding sum in about 2^20 steps (Wagner, "A generalized birthday problem", CRYPTO 2002).
"""

import hashlib
from collections.abc import Iterator

DIGITS = "0123456789abcdef"
PLACE_DIGITS = 64
BUCKET_LINES_MAX = 16
SHORT_BYTES = 8

_Lines = dict[str, tuple[bytes, bytes]]


class _Node:
    """One range. It holds either lines (place -> author, digest) or its sixteen subranges."""

    __slots__ = ("children", "count", "digest", "lines")

    def __init__(self, lines: _Lines) -> None:
        self.lines = lines
        self.count = len(lines)
        self.children: list[_Node] = []
        self.digest: bytes | None = None

    def compute_digest(self) -> bytes:
        if self.digest is None:
            if self.children:
                parts = [b"\x01", *(child.compute_digest() for child in self.children)]
            else:
                parts = [b"\x00"]
                for digits, (_, digest) in sorted(self.lines.items()):
                    parts += (bytes.fromhex(digits), digest)
            self.digest = hashlib.sha256(b"".join(parts)).digest()
        return self.digest

    def split(self, depth: int) -> None:
        """If this range has more than BUCKET_LINES_MAX lines, move them into sixteen subranges, and
        split those in turn. `depth` is the length of its prefix.
        """
        if len(self.lines) <= BUCKET_LINES_MAX:
            return
        subranges: list[_Lines] = [{} for _ in DIGITS]
        for digits, line in self.lines.items():
            subranges[int(digits[depth], 16)][digits] = line
        self.lines = {}
        self.children = [_Node(subrange) for subrange in subranges]
        for child in self.children:
            child.split(depth + 1)

    def iterate_authors(self) -> Iterator[bytes]:
        """Authors in order of place."""
        for child in self.children:
            yield from child.iterate_authors()
        for _, (author, _) in sorted(self.lines.items()):
            yield author


class Ranges:
    """The tree of all authors' lines.

    Lines are never removed, so the tree's shape depends only on the set of authors, and not on the
    order in which they were added.
    """

    def __init__(self) -> None:
        self._root = _Node({})

    def put(self, author: bytes, digest: bytes) -> None:
        """Set the line of `author`. `digest` must be a SHA-256 of its log's whole state."""
        digits = locate(author)
        node = self._root
        path = [self._root]
        depth = 0
        while node.children:
            node = node.children[int(digits[depth], 16)]
            path.append(node)
            depth += 1
        is_new = digits not in node.lines
        node.lines[digits] = (author, digest)
        for ancestor in path:
            ancestor.digest = None
            if is_new:
                ancestor.count += 1
        node.split(depth)

    def count(self, prefix: str) -> int:
        return self._find_node(prefix).count

    def fingerprint(self, prefix: str) -> bytes:
        return self._find_node(prefix).compute_digest()

    def split(self, prefix: str) -> list[bytes]:
        """Fingerprints of the sixteen ranges below `prefix`, which has less than 64 digits."""
        return [self.fingerprint(prefix + digit) for digit in DIGITS]

    def list_authors(self, prefix: str) -> list[bytes]:
        """The authors of a range, in order of place."""
        return list(self._find_node(prefix).iterate_authors())

    def _find_node(self, prefix: str) -> _Node:
        node = self._root
        for digit in prefix:
            if not node.children:
                lines = node.lines.items()
                return _Node({digits: line for digits, line in lines if digits.startswith(prefix)})
            node = node.children[int(digit, 16)]
        return node


def locate(author: bytes) -> str:
    """The place of an author: 64 digits."""
    return hashlib.sha256(author).hexdigest()


def shorten(salt: bytes, fingerprints: list[bytes]) -> bytes:
    """Shorten each fingerprint to SHORT_BYTES, under a salt that the logs' authors cannot foresee.

    Two different fingerprints look equal with a chance of 2^-64, independently for each salt.
    """
    return b"".join(
        hashlib.sha256(salt + fingerprint).digest()[:SHORT_BYTES] for fingerprint in fingerprints
    )
