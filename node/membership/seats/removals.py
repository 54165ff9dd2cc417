"""Records the owner's vote to remove a member as a refusal of any further seat for that member.
Otherwise this node's automatic consent to applicants could bring the member back."""

from crdt.facts import MemberVoted
from node.machine.beat import await_beat
from node.membership.seats.book import SeatBook
from node.place import Place
from protocols.step import BatchToStore, Certified, Transferred

POLL_SECONDS = 1.0


class Removals:
    """Follows this node's votes on the members of the founding committee."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._voted: dict[bytes, bool] = {}
        """By member: whether this node's latest vote on it was to remove it, and not to replace its
        key. `run` moves these votes into `seats.json`.
        """

    async def run(self) -> None:
        book = self._place.services[SeatBook]
        while True:
            await await_beat(POLL_SECONDS)
            for member, is_removed in tuple(self._voted.items()):
                book.record(member, "refused" if is_removed else None)
                del self._voted[member]

    def on_executed(self, executed: BatchToStore) -> None:
        if not self._place.chain.state.books.has_seats_by_consent:
            return
        for fact in executed.facts:
            if type(fact) is MemberVoted and fact.account == self._place.node.key.public:
                self._voted[fact.member] = fact.successor is None

    def on_certified(self, certified: Certified) -> None:
        """Do nothing: only executed batches matter."""

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to do: this node was running when it voted."""
