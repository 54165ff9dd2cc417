"""Detects that another committee has signed two conflicting logs, by checking the certificates that
come with its transfers of credits.

An incoming transfer (an import) carries a certificate of the sending committee. A node that also
holds that committee's log compares the two: only a dishonest quorum can certify different heads at
one position. A mismatch is evidence. The node sends it to its peers, submits an accusation, which
freezes the bridge between the committees, and halts the sending committee
(`node/monitoring/evidence.py`).
"""

import logging

import trio

from crdt.facts import BorderFrozen, BorderRenewed, Imported, Rejected
from crdt.heads import get_head
from crdt.log import Head
from identity import schema
from identity.certificate import Certificate
from identity.errors import InvalidBytes
from node.ledger.crossings.border_state import list_closing
from node.ledger.ledger import Ledger
from node.logger.lines import about
from node.monitoring.evidence import Docket
from node.place import Place
from protocols.ledger.operations.operation import Import
from protocols.ledger.proofs import light
from protocols.ledger.requests import parse_request
from protocols.messages import CERTIFICATE_BYTES_MAX
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.border")

WAITING_MAX = 64
"""The most incoming transfers that wait to have their certificates compared. This node skips
further ones, and relies on other nodes to check them.
"""
_IMPORT_FACTS = (Imported, BorderRenewed, Rejected)
"""Events that show that a batch may contain an incoming transfer. `Rejected` is among them, because
the certificate of a refused transfer may reveal a fork too.
"""


class BorderGuard:
    """Compares the certificate on each transfer of credits from another committee with this node's
    copy of that committee's log, to detect a fork.

    `places` holds the node's state in each committee, by committee id.
    """

    def __init__(self, places: dict[bytes, Place], ledger: Ledger, docket: Docket) -> None:
        self._places = places
        self._ledger = ledger
        self._docket = docket
        self._bundle_sender, self._bundle_receiver = trio.open_memory_channel[light.Bundle](
            WAITING_MAX
        )

    def list_alarms(self) -> list[str]:
        return list_closing(self._places.values())

    def on_executed(self, executed: BatchToStore) -> None:
        place = self._places.get(executed.committee)
        if place is None:
            return
        for fact in executed.find(BorderFrozen):
            logger.error(
                "committee %s: transfers of credits with committee %s are frozen (%s): more of"
                " its members lie than it can tolerate",
                place.name,
                fact.committee.hex(),
                fact.reason,
                extra=about("border_frozen_alarm", committee=place.name),
            )
        if executed.find(*_IMPORT_FACTS):
            for data in executed.operations:
                self._queue_if_import(place, data)

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to do: other nodes saw the imports that this state transfer skipped."""

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: this node's certificates are read from the ledger when needed."""

    async def run(self) -> None:
        """Compare queued certificates until cancelled. Raises LedgerError."""
        async for bundle in self._bundle_receiver:
            await self._compare(bundle)

    def _queue_if_import(self, place: Place, data: bytes) -> None:
        """Queue an operation for comparison, if it is an import from a committee that we follow."""
        try:
            request, _ = parse_request(data, place.committee)
            body = request.operation.body
            bundle = light.decode_bundle(body.proof) if isinstance(body, Import) else None
        except InvalidBytes:
            return  # malformed: the committee has already rejected it
        if bundle is not None and bundle.committee in self._places:
            try:
                self._bundle_sender.send_nowait(bundle)
            except trio.WouldBlock:
                logger.warning(
                    "an incoming transfer from another committee was not compared with this node's"
                    " copy of that committee's log: too many are waiting for this check",
                    extra=about("imports_busy"),
                )

    async def _compare(self, bundle: light.Bundle) -> None:
        header = bundle.headers[-1] if bundle.headers else bundle.entry.header
        place = self._places[bundle.committee]
        await self._ledger.flush()
        own_encoded = await self._ledger.get_certificate(place.id, header.position)
        if own_encoded is None:
            return  # this node is behind, or has no certificate at that position
        own_certificate = Certificate.decode(
            own_encoded, place.node.network, size_max=CERTIFICATE_BYTES_MAX
        )
        own_head = schema.decode(own_certificate.payload, Head, size_max=CERTIFICATE_BYTES_MAX)
        if own_head != get_head(header):
            await self._docket.take_fork(place.id, own_encoded, bundle.certificate)
