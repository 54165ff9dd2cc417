"""Makes the fixed keys, genesis and committee with which a simulation starts.

They are immutable, so they are cached and shared by all simulations with the same number of
members.
"""

import hashlib
from dataclasses import dataclass
from functools import lru_cache, partial

import msgspec

from crdt.facts import OfferedCapability
from crdt.facts.votes import AnswerForm, VoteTerms
from devnet.sim.memo import SimKey
from identity.keys import PrivateKey, compute_peer_id
from protocols.genesis import (
    Allotment,
    Genesis,
    Member,
    Parameters,
)
from protocols.ledger.chain import CheckReceipt
from protocols.ledger.operations.receipts import check_receipt
from protocols.ledger.semantics import FIRST
from protocols.pbft.committee import Committee

CREATED_MS = 1_700_000_000_000
BOND = 5_000
FREE = 1_000_000
CLIENTS = 3
CAPABILITY = OfferedCapability(hashlib.sha256(b"sim/capability").digest(), "stats", "1")
VOTED = OfferedCapability(
    hashlib.sha256(b"sim/voted").digest(), "poll", "1", "votes", AnswerForm("choice", ("yes", "no"))
)
VOTES = VoteTerms(AnswerForm("choice", ("yes", "no")), questions=9, seats=3, seats_max=3)


@dataclass(frozen=True, slots=True)
class Foundation:
    """`keys` are the members' keys in their order. `spares` are accounts that may become members;
    `clients` own credits and never become members."""

    genesis: Genesis
    committee: Committee
    network: bytes
    keys: tuple[PrivateKey, ...]
    spares: tuple[PrivateKey, ...]
    clients: tuple[PrivateKey, ...]
    check_receipt: CheckReceipt

    def all_keys(self) -> tuple[PrivateKey, ...]:
        return self.keys + self.spares + self.clients


@lru_cache(maxsize=32)
def make_foundation(
    n: int, *, spares: int = 0, exact: bool = False, semantics: int = FIRST
) -> Foundation:
    """Make the keys of `n` members, the spares and the clients, and their genesis.

    If `exact`, they sign with real Ed25519, and else with the faster `SimKey`. `semantics` is the
    version of the rules.
    """
    kind = PrivateKey if exact else SimKey
    made = [kind(hashlib.sha256(b"sim/member %d" % i).digest()) for i in range(n)]
    made.sort(key=lambda key: key.public)
    others = tuple(kind(hashlib.sha256(b"sim/spare %d" % i).digest()) for i in range(spares))
    clients = tuple(kind(hashlib.sha256(b"sim/client %d" % i).digest()) for i in range(CLIENTS))
    genesis = Genesis(
        name="simulated",
        created_ms=CREATED_MS,
        members=tuple(
            Member(compute_peer_id(key.public), "/ip4/127.0.0.1/tcp/1", BOND, FREE) for key in made
        ),
        accounts=tuple(Allotment(compute_peer_id(key.public), FREE) for key in (*clients, *others)),
        parameters=Parameters(snapshot_ms_min=0),
        # Leave version 1 implicit. Writing it into the genesis would change the network's id, and
        # with it the runs of the seeds that tests rely on.
        semantics=msgspec.UNSET if semantics == FIRST else semantics,
    )
    committee = genesis.make_committee()
    check = partial(check_receipt, committee)
    return Foundation(genesis, committee, committee.network, tuple(made), others, clients, check)
