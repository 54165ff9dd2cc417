"""Stores the operations that an account has sent, until the committee has executed them.

Members may still hold such an operation after this node has restarted. The node therefore sends it
again, and gives its nonce to no other. The file is not synced, which would slow every operation.
A power cut may thus lose it; the committee then executes one of the two operations with a nonce.
"""

import logging
import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from econode.machine.syncing import write_atomic
from identity.errors import InvalidBytes
from node.logger.lines import about
from node.machine.files import PRIVATE_MODE
from protocols.ledger.requests import parse_request
from protocols.pbft.committee import Committee
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.submitter import IN_FLIGHT_MAX

logger = logging.getLogger("econode.consensus")


class Journal:
    """A file with one signed operation on each line, in hex. A failing disk stops no operation."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._stored: dict[bytes, VerifiedOperation] = {}
        self._is_failing = False

    def read(
        self, committee: Committee, account: bytes, next_nonce: int
    ) -> list[VerifiedOperation]:
        """The stored operations from `next_nonce` on, up to the first missing nonce."""
        lines = []
        with self._report_failure(), suppress(FileNotFoundError):
            lines = self._path.read_bytes().split()
        by_nonce = {}
        for line in lines:
            with suppress(ValueError, InvalidBytes):  # a crash has cut this line short
                request, statement = parse_request(bytes.fromhex(line.decode()), committee)
                if request.signer == account and request.operation.nonce >= next_nonce:
                    statement.check(committee.network)
                    by_nonce[request.operation.nonce] = request
        requests = []
        while next_nonce in by_nonce:
            requests.append(by_nonce[next_nonce])
            next_nonce += 1
        if lines:
            self._rewrite(requests)
        return requests

    def add(self, requests: Iterable[VerifiedOperation]) -> None:
        """Store those operations that are new. Call this before they are sent."""
        if new := [request for request in requests if request.digest not in self._stored]:
            with self._report_failure():
                self._path.parent.mkdir(mode=0o700, exist_ok=True)
                with open(self._path, "ab", opener=partial(os.open, mode=PRIVATE_MODE)) as file:
                    file.write(_encode_lines(new))
                self._is_failing = False
            self._stored.update((request.digest, request) for request in new)

    def prune(self, pending: Collection[bytes]) -> None:
        """Drop operations whose digests are not `pending`. A busy account does so only at times."""
        if len(self._stored) > (2 * IN_FLIGHT_MAX if pending else 0):
            self._rewrite([self._stored[digest] for digest in pending if digest in self._stored])

    def _rewrite(self, requests: list[VerifiedOperation]) -> None:
        self._stored = {request.digest: request for request in requests}
        with self._report_failure():
            if requests:
                self._path.parent.mkdir(mode=0o700, exist_ok=True)
                write_atomic(self._path, _encode_lines(requests), mode=PRIVATE_MODE, syncs=False)
            else:
                self._path.unlink(missing_ok=True)

    @contextmanager
    def _report_failure(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if not self._is_failing:
                logger.warning(
                    "pending operations cannot be stored, so a restart may drop them: %s",
                    error,
                    extra=about("journal_failed"),
                )
            self._is_failing = True


def _encode_lines(requests: list[VerifiedOperation]) -> bytes:
    # The break comes first, so that a line that was cut short does not spoil the next one.
    return "".join(f"\n{request.data.hex()}" for request in requests).encode()
