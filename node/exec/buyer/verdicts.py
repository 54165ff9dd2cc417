"""Records how sellers have done in the checks of commands, and gossips wrong work.

A lost vote makes nobody a suspect, and burns no bond: a buyer can write a command that tells
machines apart.
"""

from econode.schemas.commands import CheckReport, CheckStanding, SellerStanding
from identity.keys import compute_peer_id
from node.calls.ratings.service import Ratings
from node.exec.buyer.bids import Bids
from node.grants.purse import ASKER
from node.place import NodeContext
from node.schemas.peer_ids import read_peer_id
from node.sharing.blocking import AccountBlocks
from node.tasks.forecasts.seller_records import SellerRecords
from node.tasks.jobs.service import Jobs
from protocols.bounded import put_newest

_REPORTS_KEPT = 4_096


class CommandVerdicts:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._records = node.services[SellerRecords]
        self._taken: dict[tuple[bytes, int], None] = {}
        """The latest reports by job and number, so that a repeated one counts once."""

    def take(self, prefix: str, report: CheckReport) -> CheckStanding:
        """Record a report, and describe the sellers that could check the job. Raises Problem."""
        job = self._node.services[Jobs].get_own(prefix).record
        named = {x: read_peer_id(x, "report") for x in (*report.passed, *report.doubted)}
        named |= {peer: read_peer_id(peer, "blamed") for peer in report.blamed}
        if (job.id, report.number) not in self._taken:
            put_newest(self._taken, (job.id, report.number), None, _REPORTS_KEPT)
            self._record(report, {x: key for x, key in named.items() if x in job.machines})
        sellers = self._node.services[Bids].list_sellers()
        return CheckStanding(tuple(map(self._describe, sellers)))

    def _record(self, report: CheckReport, sellers: dict[str, bytes]) -> None:
        """A token may be an untrusted program's, so it can only have a seller checked more."""
        is_owner = ASKER.get() is None
        for peer, key in sellers.items():
            if peer in (*report.doubted, *report.blamed):
                self._records.note_doubted(key)
            elif is_owner:
                self._records.note_passed(key, report.passed[peer])
            if is_owner and peer in report.blamed:
                self._node.services[Ratings].note_wrong(key)

    def _describe(self, seller: bytes) -> SellerStanding:
        owner = self._node.key.public
        if seller not in self._node.own_machines:
            owner = self._node.services[AccountBlocks].find_guest(seller)
        record = self._records.read(seller)
        return SellerStanding(
            compute_peer_id(seller), compute_peer_id(owner), record.passed, record.is_suspect
        )
