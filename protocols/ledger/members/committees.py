"""Rules by which an existing committee forms further committees.

Any account proposes members and terms. Each proposed member consents by an operation of its own,
which sets aside ("in transit") its share: the credits with which it will start in the new
committee. With the last consent the committee is formed, and everybody derives its genesis from
that fact. If the deadline comes first, the proposal lapses and the shares are returned. The new
committee mints exactly the credits that stay in transit here, so no credit is in two places. Both
committees know each other's members from then on, and credits cross between them (`borders.py`).
"""

import hashlib

import msgspec

from crdt.facts import (
    CommitteeConsented,
    CommitteeFormed,
    CommitteeLapsed,
    CommitteeProposed,
    Fact,
    Founded,
    Semantics,
    compute_transit_account,
    encode_fact,
)
from identity.keys import compute_peer_id
from identity.schema import Amount
from protocols.genesis import (
    MAIN_COMMITTEE,
    Founding,
    Member,
    Parameters,
    compute_formed_id,
)
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.bridge_model import Border, BorderEpoch
from protocols.ledger.committee_model import Formed, Proposal
from protocols.ledger.operations.operation import ConsentCommittee, FormCommittee
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.refused import OperationRefused
from protocols.pbft.committee import Committee

FORMED_MEMBERS_MIN = 4
"""The fewest members of a formed committee. A smaller one tolerates no faulty member, so accounts
would have to trust every single member with their credits."""
PROPOSALS_MAX = 64
PROPOSALS_PER_ACCOUNT_MAX = 4
COMMITTEES_MAX = 256
"""The most committees that one committee may form; its state keeps a record of each."""
FORMATION_MS_MAX = 30 * 24 * 3_600_000


class FormedGenesis(Founding, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The genesis of a formed committee. `origin` is the first fact of its log, `border` is its
    bridge to the committee that formed it, and `supply` is the network's total of credits."""

    origin: Founded
    border: Border
    supply: Amount
    semantics: Semantics = 1

    def compute_supply(self) -> int:
        return self.supply

    def get_semantics(self) -> int:
        return self.semantics


def propose(books: Books, ordered: OrderedOperation, body: FormCommittee) -> None:
    """Record a proposal to form a committee. Raises OperationRefused."""
    _check_limits(books, ordered.signer)
    _check_terms(books, body)
    committee = books.committee
    id_ = compute_formed_id(committee.network, committee.id, ordered.digest)
    proposal = Proposal(
        committee=id_,
        proposer=ordered.signer,
        name=body.name,
        members=tuple(sorted(body.members)),
        bond=body.bond,
        free=body.free,
        deadline_ms=books.time_ms + body.duration_ms,
    )
    books.proposals[id_] = proposal
    books.emit(
        CommitteeProposed(
            committee=id_,
            account=ordered.signer,
            name=proposal.name,
            members=proposal.members,
            bond=proposal.bond,
            free=proposal.free,
            deadline_ms=proposal.deadline_ms,
        )
    )


def consent(books: Books, ordered: OrderedOperation, body: ConsentCommittee) -> None:
    """Put a member's share in transit; the last one forms the committee. Raises
    OperationRefused."""
    signer = ordered.signer
    proposal = books.proposals.get(body.committee)
    if proposal is None:
        raise OperationRefused("unknown_proposal")
    if signer not in proposal.members:
        raise OperationRefused("not_named")
    if signer in proposal.consented:
        raise OperationRefused("already_consented")
    if books.is_banned(signer):
        raise OperationRefused("banned")
    share = proposal.bond + proposal.free
    books.require_free(signer, share)
    proposal = msgspec.structs.replace(proposal, consented=(*proposal.consented, signer))
    books.proposals[proposal.committee] = proposal
    moves = compute_moves((signer, "free", signer, "transit", share))
    books.emit(CommitteeConsented(committee=proposal.committee, account=signer, moves=moves))
    if len(proposal.consented) == len(proposal.members):
        _form(books, proposal)


def lapse_due(books: Books) -> None:
    """End the proposals whose time is over, in the order of their deadlines."""
    due = [
        proposal for proposal in books.proposals.values() if proposal.deadline_ms <= books.time_ms
    ]
    for proposal in sorted(due, key=lambda proposal: (proposal.deadline_ms, proposal.committee)):
        del books.proposals[proposal.committee]
        share = proposal.bond + proposal.free
        moves = compute_moves(
            *((key, "transit", key, "free", share) for key in sorted(proposal.consented))
        )
        books.emit(CommitteeLapsed(committee=proposal.committee, name=proposal.name, moves=moves))


def make_formed_fact(formed: Formed, semantics: int) -> CommitteeFormed:
    """Rebuild the `CommitteeFormed` fact of the parent's log. `semantics` is the parent's version
    of the rules at that time."""
    transit_account = compute_transit_account(formed.committee)
    return CommitteeFormed(
        committee=formed.committee,
        name=formed.name,
        members=formed.members,
        bond=formed.bond,
        free=formed.free,
        created_ms=formed.created_ms,
        epoch=formed.epoch,
        start=formed.start,
        orderers=formed.orderers,
        supply=formed.supply,
        semantics=semantics,
        moves=compute_moves(
            *(
                (key, "transit", transit_account, "transit", formed.bond + formed.free)
                for key in formed.members
            )
        ),
    )


def derive_founding(
    parent: Committee, position: int, fact: CommitteeFormed, parameters: Parameters
) -> tuple[FormedGenesis, Committee]:
    """The genesis and the first epoch of the committee that `fact`, in the parent's entry at
    `position`, formed. `parameters` are the network's."""
    genesis = FormedGenesis(
        name=fact.name,
        created_ms=fact.created_ms,
        members=tuple(
            Member(compute_peer_id(key), "", fact.bond, fact.free) for key in fact.members
        ),
        parameters=parameters,
        origin=Founded(parent=parent.id, position=position, fact=_hash_fact(fact)),
        border=Border(
            committee=parent.id,
            is_parent=True,
            epochs=(BorderEpoch(fact.epoch, fact.start, fact.orderers, fact.created_ms),),
            time_ms=fact.created_ms,
        ),
        supply=fact.supply,
        semantics=fact.semantics,
    )
    first_epoch = Committee(
        parent.network, fact.committee, 0, fact.members, semantics=fact.semantics
    )
    return genesis, first_epoch


def _hash_fact(fact: Fact) -> bytes:
    return hashlib.sha256(encode_fact(fact)).digest()


def _form(books: Books, proposal: Proposal) -> None:
    del books.proposals[proposal.committee]
    formed = Formed(
        committee=proposal.committee,
        name=proposal.name,
        members=proposal.members,
        bond=proposal.bond,
        free=proposal.free,
        created_ms=books.time_ms,
        epoch=books.committee.epoch,
        start=books.committee.start,
        orderers=books.committee.members,
        supply=books.supply,
        position=books.position,
    )
    books.borders[formed.committee] = Border(
        committee=formed.committee,
        is_parent=False,
        epochs=(BorderEpoch(0, 0, formed.members, formed.created_ms),),
        time_ms=formed.created_ms,
    )
    books.formed[formed.committee] = formed
    books.emit(make_formed_fact(formed, books.semantics))


def _check_limits(books: Books, proposer: bytes) -> None:
    own_proposals = sum(proposal.proposer == proposer for proposal in books.proposals.values())
    if len(books.proposals) >= PROPOSALS_MAX or own_proposals >= PROPOSALS_PER_ACCOUNT_MAX:
        raise OperationRefused("too_many_proposals")
    if len(books.formed) + len(books.proposals) >= COMMITTEES_MAX:
        raise OperationRefused("too_many_committees")


def _check_terms(books: Books, body: FormCommittee) -> None:
    used_names = {proposal.name for proposal in books.proposals.values()}
    used_names.update(formed.name for formed in books.formed.values())
    if body.name == MAIN_COMMITTEE or body.name in used_names:
        raise OperationRefused("name_taken")
    if len(set(body.members)) < len(body.members):
        raise OperationRefused("duplicate_member")
    if len(body.members) < FORMED_MEMBERS_MIN:
        raise OperationRefused("too_few_members")
    if not all(books.stake.has(key) for key in body.members):
        raise OperationRefused("unknown_member")
    if any(books.is_banned(key) for key in body.members):
        raise OperationRefused("banned_member")
    parameters = books.parameters
    if body.bond < parameters.bond_min or body.free < parameters.operation_fee:
        raise OperationRefused("share_too_small")
    if body.duration_ms > FORMATION_MS_MAX:
        raise OperationRefused("formation_too_long")
