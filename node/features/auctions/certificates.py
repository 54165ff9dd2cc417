"""Builds a file that proves an auction's result to anybody, from the node's stored copy of the
committee's log.

The ledger file is only read.
"""

from pathlib import Path

from node.audit.prove import ProofReader, open_snapshot
from protocols.auction.result_file import ResultFile, encode_result
from protocols.genesis import Genesis

KINDS = ("auction_ended", "awarded")
"""Facts that hold a result: of a general auction, of a round of a task's."""


def make_result_file(path: Path, genesis: Genesis, prefix: str) -> bytes:
    """The bytes of the file about the auction, or the last awarded round of the task, whose id
    begins with the hex digits `prefix`, in the founding committee.

    Raises Problem when there is no such result in the ledger at `path`, or none certified yet.
    """
    committee = genesis.make_committee()
    with open_snapshot(path) as connection:
        reader = ProofReader(connection, path, committee.id)
        proof = reader.prove_item(committee.network, *reader.find_last(prefix, KINDS))
    return encode_result(ResultFile(genesis, proof))
