"""Builds a file that proves an auction's result to anybody, from the node's stored copy of the
committee's log.

The ledger file is only read.
"""

from pathlib import Path

from node.ledger.audit.prove import ProofReader, open_read_transaction
from protocols.auction.result_file import ResultFile, encode_result
from protocols.genesis import Genesis

KINDS = ("auction_ended", "awarded")
"""The kinds of ledger event that hold a result: of a user's auction, and of a task's auction."""


def make_result_file(path: Path, genesis: Genesis, prefix: str) -> bytes:
    """Return a file that proves the result of the auction or task whose id begins with `prefix`.

    For a task it proves the last awarded round. Only the founding committee is searched. Raises
    Problem if the ledger at `path` has no such result, or it is not certified yet.
    """
    committee = genesis.make_committee()
    with open_read_transaction(path) as connection:
        reader = ProofReader(connection, path, committee.id)
        proof = reader.prove_item(committee.network, *reader.find_last(prefix, KINDS))
    return encode_result(ResultFile(genesis, proof))
