"""Opens a `Place` for each committee that this node belongs to or follows.

A place is the node's log, consensus state and account in one committee. Every committee but the
founding one is created by a parent committee, whose log records the creation. So a node that joins
or follows a committee also joins or follows its parent, and so on up to the founding committee.
"""

import logging
from collections.abc import Callable, Sequence

import trio

from crdt.facts import CommitteeFormed
from node.committee_services import CommitteeServices
from node.logger.lines import about
from node.monitoring.evidence import Docket
from node.pbft.driver import Listener
from node.pbft.listeners import Woken
from node.place import NodeContext, Place, open_place
from protocols.genesis import MAIN_COMMITTEE
from protocols.ledger.committee_model import Formed
from protocols.ledger.members.committees import derive_founding
from protocols.step import BatchToStore

logger = logging.getLogger("econode.opener")

PLACES_MAX = 16
"""The most committees that one node takes part in.

In each committee the node may have up to RUNS_MAX task runs under way (`node.agents.agent`). With
this many committees, all those runs just fit into the one queue of the node's worker pool.
"""


class Opener(Woken):
    """Opens a place in each of the node's committees.

    `hire` builds a place's services. The `followers` are subscribed to every committee's log.
    """

    def __init__(
        self,
        node: NodeContext,
        hire: Callable[[Place], CommitteeServices],
        followers: Sequence[Listener],
        docket: Docket,
    ) -> None:
        self._node = node
        self._build_services = hire
        self._docket = docket
        self._listeners = (self, *followers)
        self.staff: dict[bytes, CommitteeServices] = {}
        """The services in each committee, by the committee's id."""
        super().__init__()
        self._followed: set[bytes] = set()
        node.follow = self._follow

    def _follow(self, committee: bytes) -> None:
        if committee not in self._followed:
            self._followed.add(committee)
            self._news.set()

    async def open_all(self) -> None:
        """Open every place that the ledger knows of. Raises EconodeError or LedgerError."""
        node = self._node
        founding = node.genesis.make_committee()
        await self._register_place(await open_place(node, MAIN_COMMITTEE, node.genesis, founding))
        await self._open_formed()

    async def run(self) -> None:
        """Run the services of every place, including places opened later, until cancelled."""
        async with trio.open_nursery() as nursery:
            running: set[bytes] = set()
            while True:
                self._news = trio.Event()
                await self._open_formed()
                for committee, services in self.staff.items():
                    if committee not in running:
                        running.add(committee)
                        nursery.start_soon(services.run)
                await self._news.wait()

    def on_executed(self, executed: BatchToStore) -> None:
        if executed.find(CommitteeFormed):
            self._news.set()

    async def _open_formed(self) -> None:
        """Open a place in each committee that an already opened one has formed, if this node is a
        member of it or follows it. Repeats for the newly opened ones.
        """
        todo = list(self._node.places.values())
        while todo:
            parent = todo.pop()
            for formed in list(parent.chain.state.formed()):
                place = self._node.places.get(formed.committee)
                if place is None and await self._should_open(parent, formed):
                    todo.append(await self._open(parent, formed))

    async def _should_open(self, parent: Place, formed: Formed) -> bool:
        node = self._node
        name = parent.name_child(formed.name)
        is_wanted = (
            node.key.public in formed.members
            or name in node.config.committees.follow
            or formed.committee in self._followed
            # A committee whose log is in the ledger stays open: this node may have joined it.
            or await node.ledger.get_last(formed.committee) is not None
        )
        if not is_wanted:
            return False
        if len(node.places) >= PLACES_MAX:
            logger.error(
                "this node cannot take part in committee %s: it is in %d committees already, which"
                " is the limit",
                name,
                PLACES_MAX,
                extra=about("too_many_committees", committee=name),
            )
            return False
        return True

    async def _open(self, parent: Place, formed: Formed) -> Place:
        founding, committee = derive_founding(
            parent.committee,
            formed.position,
            parent.chain.state.describe_formed(formed),
            parent.chain.state.books.founding_parameters,
        )
        name = parent.name_child(formed.name)
        place = await open_place(self._node, name, founding, committee)
        await self._register_place(place)
        logger.info(
            "committee %s: n = %d, f = %d",
            name,
            committee.n,
            committee.f,
            extra=about("committee_entered", committee=name, epoch=committee.epoch),
        )
        return place

    async def _register_place(self, place: Place) -> None:
        for follower in self._listeners:
            self._node.driver.add_listener(place.id, follower)
        services = self._build_services(place)
        await services.join()
        self._node.places[place.id] = place
        self.staff[place.id] = services
        self._docket.apply(place)
