"""Remembers the sellers that lost a vote in this node's tasks, where nobody is fined for that."""

import logging

import msgspec

from crdt.facts import SpotChecked, TaskTerms
from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id
from node.agents.fit import find_misfit
from node.consensus.listeners import Woken
from node.logger.lines import about
from node.machine.files import write_atomic
from node.place import NodeContext, Place
from protocols.agents.shunning import add_avoided
from protocols.bounded import put_newest
from protocols.step import Executed

logger = logging.getLogger("econode.agent")

NAME, SELLERS_MAX, FILE_BYTES_MAX = "outvoted.json", 256, 1 << 16


class Outvoted:
    """The file has each seller's PeerId, and when it was outvoted last."""

    def __init__(self, node: NodeContext) -> None:
        self._path, self._me = node.home.path / NAME, node.key.public
        self._sellers, self._trouble = dict[bytes, int](), ""
        try:
            found = msgspec.json.decode(self._path.read_bytes(), type=dict[str, int])
            self._sellers = {parse_peer_id(peer): at_ms for peer, at_ms in found.items()}
        except FileNotFoundError:
            pass
        except (OSError, ValueError, InvalidKey) as error:
            self._trouble = f"{self._path} cannot be read, so nobody is avoided; delete it: {error}"

    def list_warnings(self) -> list[str]:
        return [self._trouble] if self._trouble else []

    def note(self, fact: SpotChecked, now_ms: int) -> None:
        is_own = any((x.source, x.source_bucket) == (self._me, "escrow") for x in fact.moves)
        for seller in (fact.outvoted or ()) if is_own else ():
            logger.info(
                "seller %s was outvoted, so sampled tasks avoid it for a week",
                compute_peer_id(seller),
                extra=about("seller_avoided", task=fact.task),
            )
            put_newest(self._sellers, seller, now_ms, SELLERS_MAX)
            named = {compute_peer_id(key): at_ms for key, at_ms in self._sellers.items()}
            try:
                write_atomic(self._path, msgspec.json.encode(named))
                self._trouble = ""
            except OSError as error:
                self._trouble = f"{self._path} cannot be written: {error.strerror}"

    def narrow(self, place: Place, capability: bytes, terms: TaskTerms) -> TaskTerms:
        """The terms without those sellers, unless the task would then be refused."""
        asked = (place.chain.state.books, capability, self._me)
        narrower = add_avoided(*asked, terms, self._sellers)
        return terms if narrower is terms or find_misfit(*asked, narrower) else narrower


class OutvotedListener(Woken):
    def __init__(self, place: Place) -> None:
        super().__init__()
        self._outvoted = place.services[Outvoted]

    def on_executed(self, executed: Executed) -> None:
        for fact in executed.find(SpotChecked):
            self._outvoted.note(fact, executed.time_ms)
