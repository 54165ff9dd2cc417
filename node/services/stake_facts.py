"""Reads an account's history from the node's database, with a proof for each event ("fact") that it
is in the committee's log.

A proof has three parts: the fact's Merkle path to its log entry's root, the headers that link that
entry to the next certified one, and a quorum's certificate for that one. `econode ledger prove
--position` writes such a proof to a file, and adds a proof of who the members are.
"""

from collections.abc import Sequence
from itertools import groupby

from crdt import log
from crdt.facts import decode_fact
from node.ledger.history import make_place
from node.ledger.ledger import Ledger
from node.ledger.rows import FactRow, LedgerError
from node.pages import parse_place
from node.schemas.facts import describe_fact, name_account
from node.schemas.views import StakeFact, StakeFacts, StakeHeader

LINK_HEADERS_MAX = 256
"""The most headers from a fact's entry to a certified one; usually there are far fewer."""


class StakeFactsReader:
    """Reads the events about an account from one committee's log, each with a proof of its
    inclusion."""

    def __init__(self, ledger: Ledger, committee: bytes) -> None:
        self._ledger = ledger
        self._committee = committee

    async def read(self, account: bytes, limit: int, cursor: str | None) -> StakeFacts:
        """A page of the account's facts, newest first. Raises Problem for an invalid cursor."""
        rows = await self._ledger.read_facts(
            self._committee,
            count_max=limit,
            after=None if cursor is None else parse_place(cursor),
            account=account,
            newest_first=True,
        )
        certificates: dict[str, str] = {}
        facts: list[StakeFact] = []
        for position, entry in groupby(rows, lambda row: row.position):
            facts += await self._describe(position, list(entry), certificates)
        gaps = await self._ledger.read_gaps(self._committee)
        next_cursor = make_place(rows[-1].position, rows[-1].item) if len(rows) == limit else None
        return StakeFacts(
            account=name_account(account),
            facts=tuple(facts),
            certificates=certificates,
            next=next_cursor,
            not_held=tuple(gaps),
        )

    async def _describe(
        self, position: int, rows: Sequence[FactRow], certificates: dict[str, str]
    ) -> list[StakeFact]:
        """Describe facts of one entry, each with its proof."""
        items = [row.item for row in rows]
        proofs = await self._ledger.prove_facts(self._committee, position, items)
        if proofs is None:
            raise LedgerError(f"the entry at {position} is not in the ledger")
        headers, certified = await self._link_to_certificate(proofs[0].header, certificates)
        described = tuple(map(_describe_header, headers))
        return [
            StakeFact(
                position=position,
                item=row.item,
                count=proof.count,
                fact=describe_fact(decode_fact(row.data)),
                data=proof.data.hex(),
                path=tuple(digest.hex() for digest in proof.path),
                headers=described,
                certified=certified,
            )
            for row, proof in zip(rows, proofs, strict=True)
        ]

    async def _link_to_certificate(
        self, header: log.Header, certificates: dict[str, str]
    ) -> tuple[list[log.Header], int | None]:
        """The headers from a fact's entry to the next certified entry, and that entry's position.

        The certificate is added to `certificates`. The position is None if no certificate follows
        within LINK_HEADERS_MAX entries, or if a gap of the log lies before it.
        """
        nearest = await self._ledger.find_certificate(self._committee, header.position)
        if nearest is None or nearest[0] - header.position >= LINK_HEADERS_MAX:
            return [header], None
        certified_position, certificate = nearest
        later_headers = await self._ledger.read_headers(
            self._committee, header.position + 1, certified_position
        )
        if len(later_headers) != certified_position - header.position:  # a gap lies between
            return [header], None
        certificates[str(certified_position)] = certificate.hex()
        return [header, *later_headers], certified_position


def _describe_header(header: log.Header) -> StakeHeader:
    return StakeHeader(
        position=header.position,
        previous=header.previous.hex(),
        time_ms=header.time_ms,
        root=header.root.hex(),
    )
