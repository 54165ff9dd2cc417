"""Keeps this node's work from the sellers that its owner avoids (`econode peers --avoid`)."""

from abc import ABC, abstractmethod
from collections.abc import Iterable

from msgspec.structs import replace

from crdt.facts import TaskTerms
from crdt.facts.resources import AVOIDED_MAX
from identity.keys import compute_peer_id
from node.place import Place
from node.problem import Problem

AVOIDED = "this node's owner avoids it"
_NAMED_MAX = 3


class AvoidanceListener(ABC):
    """A service with work under way that must stop going to an avoided seller."""

    @abstractmethod
    def leave_avoided(self) -> None:
        """Called as soon as `NodeContext.avoided` has a new seller, and then every second."""


class ForgivenessListener(ABC):
    """A service that passes over sellers for their faults."""

    @abstractmethod
    def note_forgiven(self, seller: bytes) -> None:
        """Called for `econode peers --forgive`."""


def suggest_unavoiding(sellers: Iterable[bytes]) -> str:
    """The remedy for work that only these avoided sellers could take."""
    peers = sorted(map(compute_peer_id, sellers))[:_NAMED_MAX]
    commands = " or ".join(f"`econode peers --unavoid {peer}`" for peer in peers)
    return f"the node's owner can use an avoided seller again by {commands}"


def exclude_avoided(place: Place, capability: bytes, terms: TaskTerms) -> TaskTerms:
    """Add the avoided sellers to a task's `avoid` list. Raises Problem if the list has no room for
    one that offers the capability."""
    agents = place.chain.state.books.agents
    named = set(terms.avoid or ())
    # The ledger is public, so it learns nothing of an account that has never made an offer there.
    added = sorted(key for key in place.node.avoided - named if key in agents)
    if not added:
        return terms
    offering = [
        key for key in added if any(offer.id == capability for offer in agents[key].capabilities)
    ]
    room = AVOIDED_MAX - len(named)
    if len(offering) > room:
        count = len(named) + len(offering)
        detail = f"a task can avoid at most {AVOIDED_MAX} sellers, and this one must avoid {count}"
        remedy = f"{suggest_unavoiding(offering)}; nothing was paid"
        raise Problem("too-few-fit", detail, where="avoid", remedy=remedy, status=409)
    # The others are named while there is room: they may begin to offer it while the task waits.
    added.sort(key=lambda key: key not in offering)
    return replace(terms, avoid=tuple(sorted(named.union(added[:room]))))
