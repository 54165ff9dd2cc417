"""Chooses the trust anchor for commands that verify a file offline.

An anchor is a trusted list of a committee's members. It comes from a saved anchor file, or from a
genesis, the file that defines the network.
"""

from pathlib import Path
from typing import TYPE_CHECKING

from node.commands.common import open_home

if TYPE_CHECKING:
    from protocols.ledger.proofs.light import Anchor


def read_trusted(genesis: Path | None, anchor: Path | None, home: Path | None) -> Anchor:
    """Load the file `anchor`; else make an anchor from the file `genesis`, or the home's genesis.

    Raises Problem.
    """
    from node.home.folder import read_genesis
    from node.ledger.audit.light_files import read_anchor
    from protocols.ledger.proofs.light import make_anchor

    if anchor is not None:
        return read_anchor(anchor)
    return make_anchor(open_home(home).load_genesis() if genesis is None else read_genesis(genesis))
