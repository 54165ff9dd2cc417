"""A fixture for test vectors: a small committee (`VectorVillage`) that has formed a second one."""

from functools import partial

from crdt.facts import CommitteeFormed, Exported
from devnet.vectors.scenarios.village import VectorVillage
from protocols.ledger.chain import Chain
from protocols.ledger.members.committees import derive_founding
from protocols.ledger.operations.operation import ConsentCommittee, Export, FormCommittee
from protocols.ledger.operations.receipts import check_receipt

_HOUR_MS = 3_600_000


class Formation:
    """Two simulated committees: `parent` has created `child`.

    `proof` shows that event to a reader that does not hold the parent's log.
    """

    def __init__(self) -> None:
        parent = self.parent = VectorVillage()
        parent.act(("alice", FormCommittee("work", parent.committee.members, 5_000, 100, _HOUR_MS)))
        (proposal,) = parent.chain.state.books.proposals
        facts = parent.act(*((name, ConsentCommittee(proposal)) for name in parent.members))
        (formed,) = (fact for fact in facts if isinstance(fact, CommitteeFormed))
        self.proof = parent.prove(formed)
        position = parent.chain.get_position()
        parameters = parent.genesis.parameters
        genesis, committee = derive_founding(parent.committee, position, formed, parameters)
        self.child = VectorVillage()
        self.child.committee = committee
        self.child.time_ms = parent.time_ms
        self.child.chain = Chain(genesis, committee, partial(check_receipt, committee))

    def export_to_parent(self, name: str, to: bytes, amount: int) -> tuple[bytes, Exported]:
        """Let the account `name` send credits from `child` to an account in `parent`. Returns the
        proof of the transfer, and its record in the child's log.
        """
        facts = self.child.act((name, Export(self.parent.committee.id, to, amount)))
        (exported,) = (fact for fact in facts if isinstance(fact, Exported))
        return self.child.prove(exported), exported
