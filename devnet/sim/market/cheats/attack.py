"""Defines an attack in the market simulator: its cheats, and the worlds in which it runs.

A world is one simulated market. An attack's world runs twice: with the cheats, and as a control
with an honest party (its twin) in place of each cheat. A brawl is a world with many kinds of cheats
at once, and no control run. In a plain world no run waits for a free worker process.

Roles: `agent` is any seller, `member` a seller in the committee, `stranger` a seller outside it,
`requester` a buyer, and `spare` an extra account that serves as a sybil.
"""

from dataclasses import dataclass, field
from typing import Literal

from crdt.facts import Verification
from crdt.facts.auctions import AuctionKind
from devnet.sim.market.cheats.tasks import Honest
from devnet.sim.market.parties.party import MarketParty
from devnet.sim.market.parties.plan import ErrandOptions
from protocols.ledger.semantics import FIRST

Role = Literal["agent", "member", "requester", "spare", "stranger"]


NO_EXTRAS = ErrandOptions()


@dataclass(frozen=True, slots=True)
class Attack:
    """One attack. `cast` has the role and class of each cheat, and `twins` the class that plays
    each role in the control run. `leader` names the way in which cheating members order operations
    when they are the primary (`leaders.py`).
    """

    name: str
    what: str
    cast: tuple[tuple[Role, type[MarketParty]], ...]
    twins: dict[Role, type[MarketParty]] = field(default_factory=dict)
    leader: str | None = None
    modes: tuple[Verification, ...] = ("exact",)
    sells: tuple[AuctionKind, ...] = ()
    """The kinds of general auctions (of items, not tasks) that are held in its worlds."""
    delivers: bool | None = False
    """Whether the items sold in those auctions must be delivered before payment; None: some
    must."""
    tunes: int = 0
    """The number of coordination variables (auctioned shared settings) in its worlds."""
    extras: ErrandOptions = NO_EXTRAS
    is_by_chance: bool = False
    """Whether chance decides if the attack gains in a single world; then only the mean counts."""
    sets_draws_aside: bool = False
    """Whether the cheats' income from checking results is left out of their gain.

    Set it for cheats that check honestly and influence no draw. Their income from checks is luck:
    any member that loses an auction may be drawn as a checker, without any attack.
    """
    is_tried: bool = True
    """Whether the attack gets a world and a control run of its own; if not, it is only in
    brawls."""
    needs_workload: bool = False
    """Whether the attack occurs only under the newest rules, in worlds where runs wait in
    queues."""
    is_plain: bool = False
    """Whether the attack is measured only in plain worlds, where checking results pays best."""
    since: int = FIRST
    """The first version of the rules that stops the attack. It is known to pay under earlier
    versions, so it is not measured there.
    """

    def get_party(self, name: str, *, attacking: bool) -> type[MarketParty]:
        """The class that plays the party `name`: the cheat if `attacking`, else its honest twin."""
        role = ROLES[name[0]]
        if attacking:
            return next(kind for part, kind in self.cast if part in role)
        return next((kind for part, kind in self.twins.items() if part in role), Honest)


ROLES: dict[str, tuple[Role, ...]] = {
    "m": ("agent", "member"),
    "s": ("agent", "stranger"),
    "r": ("requester",),
    "x": ("spare",),
}
