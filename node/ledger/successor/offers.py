"""Makes the offer of a successor from a stopped node's ledger, and checks another owner's offer.

A successor is a new network that takes over the state of one that has lost its quorum. Its offer is
a file with the new genesis and a proof of that state.
"""

from pathlib import Path
from typing import NamedTuple

from identity.errors import EconodeError, InvalidBytes
from node.home.folder import Home, check_member_addresses
from node.ledger.audit.loading import run_with_loop
from node.ledger.epoch_ends import ENDS_BYTES_MAX, read_ends
from node.ledger.ledger import Ledger
from node.ledger.replay import REPLAY_BATCHES, REPLAY_BYTES
from node.machine.clock import read_clock_ms
from node.machine.files import read_bounded
from node.problem import Problem
from protocols.genesis import Genesis, InvalidGenesis
from protocols.ledger.books import Books
from protocols.ledger.proofs.light_state import StateBundle
from protocols.ledger.successor import proof as proofs
from protocols.ledger.successor.founding import InvalidSuccessor, compare_holdings, make_successor
from protocols.messages import CommittedBatch

_FOLLOW_INSTEAD = "have another owner found the successor, and follow it"


class CheckedSuccessor(NamedTuple):
    """A checked offer: the file's bytes, the new genesis, and the state that it takes over.
    `standing` and `changes` compare that state with this node's; a light node has none."""

    data: bytes
    genesis: Genesis
    books: Books
    standing: proofs.Standing | None
    changes: dict[bytes, int]


def make_offer(home: Home, address: str) -> CheckedSuccessor:
    """The offer of a successor that this node founds. Raises Problem."""
    former = home.load_genesis()
    if (own := _read_own_history(home, former)) is None:
        detail = "this node holds no log: it is a light node, or has never run in this network"
        raise Problem("no-log", detail, remedy=_FOLLOW_INSTEAD, status=409)
    proof, history = own
    books = history.chain.state.books
    head = history.chain.get_head()
    try:
        genesis = make_successor(
            former, books, head, home.load_public_key(), address, read_clock_ms()
        )
        data = proofs.encode_offer(genesis, proof)
        proofs.decode_offer(data)  # nobody could follow a file beyond the bounds
    except (InvalidSuccessor, InvalidBytes) as error:
        raise Problem("invalid-successor", str(error), remedy=_FOLLOW_INSTEAD, status=409) from None
    return CheckedSuccessor(data, genesis, books, "agrees", {})


def read_offer(home: Home, path: Path) -> CheckedSuccessor | None:
    """Check a founder's file. None if the home is in that network already. Raises Problem."""
    former = home.load_genesis()
    try:
        data = read_bounded(path, proofs.FILE_BYTES_MAX)
        genesis, proof = proofs.decode_offer(data)
        if genesis == former and genesis.get_predecessor():
            return None
        history = proofs.verify_offer(genesis, proof, former, read_clock_ms())
    except (OSError, InvalidBytes, InvalidGenesis, InvalidSuccessor) as error:
        remedy = "nothing was changed; ask for the file that `econode successor found` wrote"
        raise Problem("invalid-successor", str(error), where=str(path), remedy=remedy) from None
    check_member_addresses(genesis, path)
    books = history.chain.state.books
    if (own := _read_own_history(home, former)) is None:
        return CheckedSuccessor(data, genesis, books, None, {})
    _, own_history = own
    changes = compare_holdings(own_history.chain.state.books, books)
    return CheckedSuccessor(
        data, genesis, books, proofs.judge_history(own_history, history), changes
    )


def _read_own_history(
    home: Home, genesis: Genesis
) -> tuple[proofs.FinalProof, proofs.ProvenHistory] | None:
    """The last state in this node's ledger, with its proof; None if it holds no log."""
    committee = genesis.make_committee()
    collected = []

    async def read() -> None:
        async with Ledger.open(home.ledger_path, committee.network) as ledger:
            if not ledger.is_light:
                collected.append(await _collect_proof(ledger, committee.network, committee.id))

    try:
        if home.ledger_path.exists():
            run_with_loop(read)
        if collected:
            return (collected[0], proofs.replay_proof(collected[0], genesis))
        return None
    except EconodeError as error:
        raise Problem(
            "not-proven",
            f"this node's ledger does not prove its last state: {error}",
            where=str(home.ledger_path),
            remedy=f"move the file away, {_FOLLOW_INSTEAD}",
            status=409,
        ) from None


async def _collect_proof(ledger: Ledger, network: bytes, committee: bytes) -> proofs.FinalProof:
    snapshot = None
    start = 1
    if states := await ledger.read_snapshots(committee):
        newest = states[0]
        ends = await read_ends(
            ledger, committee, 0, bytes_max=ENDS_BYTES_MAX, count_max=newest.read_epoch()
        )
        data = newest.join(await ledger.read_chunks(committee, newest.position))
        snapshot = StateBundle(network, committee, tuple(ends), newest.certificate, data)
        start = newest.position + 1
    batches: list[CommittedBatch] = []
    while rows := await ledger.read_batches(
        committee, start + len(batches), count_max=REPLAY_BATCHES, bytes_max=REPLAY_BYTES
    ):
        batches += (
            CommittedBatch(row.position, row.time_ms, tuple(row.operations), tuple(row.proof))
            for row in rows
        )
    return proofs.FinalProof(snapshot, tuple(batches))
