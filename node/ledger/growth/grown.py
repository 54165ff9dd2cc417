"""This node's view of the grown committees, and of the credits that it has in them.

A grown committee is one that the founding committee, `main`, formed under load. A `Place` is this
node's state in one committee.
"""

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass

import trio

from identity.errors import InvalidBytes
from identity.keys import parse_peer_id
from node.ledger.crossings.border_state import find_obstacle
from node.ledger.crossings.carrier import count_waiting, list_exports
from node.place import NodeContext, Place
from protocols.ledger.committee_model import Formed
from protocols.ledger.growth.consent import (
    GrowthConsent,
    can_export,
    compute_allowance,
    is_trusted,
    list_grown,
)
from protocols.ledger.growth.load import (
    REPORT_LOCATION,
    CommitteeLoad,
    decode_load_report,
    merge_reports,
)
from protocols.ledger.operations.operation import ConsentCommittee, Export

STEPS = ("proposed", "consented", "sent", "bonded", "returned")


@dataclass(frozen=True, slots=True)
class GrowthFunds:
    """This node's credits for grown committees. `allowance` is how many more it may send to them,
    and `in_transit` is how many are in transit to each, by committee id.
    """

    allowance: int
    in_transit: Counter[bytes]


class GrownCommittees:
    """Lists the grown committees that this node uses, and counts its credits in them.

    A caller that moves credits must hold the lock `transfer_lock` from its call of `read_funds`
    until it has signed the operation, so that two callers do not spend the same allowance.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        settings = node.config.growth
        me = node.key.public
        self.consent = GrowthConsent(
            me=me,
            peers=frozenset([me, *map(parse_peer_id, settings.peers)]),
            credits_max=settings.credits_max,
            bond=settings.bond,
            free=node.config.committees.keep_free,
            queue_tasks=settings.queue_tasks,
            queue_ms=1_000 * settings.queue_s,
        )
        self.transfer_lock = trio.Lock()
        self.step_counts = dict.fromkeys(STEPS, 0)
        """How many operations this node has submitted for each kind of step in `STEPS`, for the
        metrics.
        """
        self.used_at: dict[bytes, float] = {}
        """By committee, when tasks or credits last went there, by trio's clock."""
        self._caught_up: set[bytes] = set()

    def list_formed(self) -> list[Formed]:
        """The grown committees founded by peers that this node trusts (`[growth] peers`)."""
        return list_grown(self.consent, self._node.main.chain.state)

    def list_followed(self) -> list[Place]:
        """This node's state in each grown committee that it follows."""
        places = self._node.places
        return [
            places[formed.committee] for formed in self.list_formed() if formed.committee in places
        ]

    def follows_any(self) -> bool:
        """Whether this node follows any grown committee."""
        return bool(self.list_followed())

    def list_reachable(self) -> list[Place]:
        """The followed committees from which credits can return to `main` now."""
        main = self._node.main
        return [
            place
            for place in self.list_followed()
            if self.is_ready(place)
            and can_export(place.committee)
            and find_obstacle(place, main) is None
        ]

    def list_usable(self) -> list[Place]:
        """The followed committees to which tasks and credits may go now."""
        main = self._node.main
        return [
            place
            for place in (self.list_reachable() if can_export(main.committee) else ())
            if is_trusted(self.consent, place.committee) and find_obstacle(main, place) is None
        ]

    def is_ready(self, place: Place) -> bool:
        """Whether a quorum of the committee is connected, and this node has caught up with its log.

        It is enough to have caught up once since startup, because under load a node that follows
        the log is often a batch behind. A halted committee is not ready.
        """
        catch_up = place.seat.catch_up
        node = self._node
        if catch_up.has_heard() and not catch_up.is_behind():
            self._caught_up.add(place.id)
        connected = {link.peer for link in node.transport.links() if link.connected} | {
            node.key.public
        }
        has_quorum = len(connected.intersection(place.committee.members)) >= place.committee.q
        return place.id in self._caught_up and has_quorum and not place.seat.is_halted

    async def read_funds(self) -> GrowthFunds | None:
        """Compute how many credits may still go to grown committees, and those in transit.

        None while a pending operation of this node may move credits. Raises LedgerError.
        """
        main = self._node.main
        me = self.consent.me
        bodies = (operation.body for operation in main.account.get_pending())
        if any(isinstance(body, Export | ConsentCommittee) for body in bodies):
            return None
        places = self.list_followed()
        unfollowed = (
            formed for formed in self.list_formed() if formed.committee not in self._node.places
        )
        founding_stakes = sum(
            formed.bond + formed.free for formed in unfollowed if me in formed.members
        )
        # Read all states before any await, so that a transfer counts once: as arrived or in
        # transit.
        states = [place.chain.state for place in places]
        allowance = compute_allowance(self.consent, main.chain.state, states, founding_stakes)
        borders = [
            (place, place.chain.state.get_border(main.id))
            for place in places
            if count_waiting(main, place)
        ]
        in_transit = Counter[bytes]()
        for place, border in borders:
            assert border is not None
            outgoing = main.chain.state.get_border(place.id)
            await main.flush()
            exports = await list_exports(main, place, border.imported + 1)
            numbers = [fact.number for _, fact in exports]
            first_pending = border.imported + 1
            if outgoing is None or numbers != list(range(first_pending, outgoing.exported + 1)):
                # The ledger did not yield every pending transfer. A missing one may be this node's,
                # so send no more credits until all have arrived.
                allowance = 0
            in_transit[place.id] = sum(fact.amount for _, fact in exports if fact.to == me)
        return GrowthFunds(max(0, allowance - in_transit.total()), in_transit)


def read_report(node: NodeContext, formed: Formed) -> CommitteeLoad | None:
    """A committee's load, merged from its founders' reports; None before the first report."""
    reports = []
    for key in formed.members:
        published = node.logs.directory.get_data(key, *REPORT_LOCATION)
        with suppress(InvalidBytes):  # a newer format, or garbage: other reports still count
            if published is not None:
                reports.append(decode_load_report(published.value))
    return merge_reports(formed.committee, reports)
