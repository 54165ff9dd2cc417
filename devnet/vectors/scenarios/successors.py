"""The scenario (story) for the test vectors of a network that succeeds another."""

from msgspec.structs import replace

from devnet.vectors.scenarios.village import VectorVillage
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.cells import NameWriter, WriteCell
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.operations.tabs import FundTab
from protocols.ledger.successor.founding import make_successor


def make_predecessor() -> VectorVillage:
    """A committee with an open task, a tab, a cell, a named writer and an empty account."""
    village = VectorVillage(semantics=7)
    alice = village.keys["alice"].public
    village.offer()
    village.open_task()
    village.act(
        ("alice", FundTab(village.keys["m2"].public, 900)),
        ("alice", WriteCell(alice, "plan", b"first", 0, 0)),
        ("alice", NameWriter(village.keys["m2"].public, True)),
        ("bob", Transfer(alice, 99_999)),
    )
    return village


def successor() -> VectorVillage:
    """Version 8: the genesis takes over bonds, a cell, a named writer, the treasury and an empty
    account from a predecessor. The writer replaces the cell, which frees its deposit."""
    village = make_predecessor()
    chain = village.chain
    founder = village.keys["m1"].public
    made = make_successor(
        village.genesis,
        chain.state.books,
        chain.get_head(),
        founder,
        "",
        village.genesis.created_ms,
    )
    village.begin(replace(made, semantics=SINCE.successors))
    village.act(("m2", WriteCell(village.keys["alice"].public, "plan", b"second", 1, 0)))
    return village
