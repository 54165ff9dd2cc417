"""Verifies the snapshots of a committee's state in a ledger file, for
`node.ledger.audit.verify`."""

import sqlite3
from collections.abc import Callable, Sequence

from identity.errors import EconodeError, InvalidSchema
from node.ledger.states import StoredState
from protocols.ledger.semantics import UnsupportedSemantics
from protocols.messages import Checkpoint
from protocols.pbft.application import Application
from protocols.pbft.committee import Committee
from protocols.state_tree import StateTree, cut, digest_state, hash_chunks

Add = Callable[[str, str, str], None]
"""Reports a problem; takes the table, the row and a description."""


class StateCheck:
    """Checks one committee's snapshots, and lets the replay continue from those after gaps."""

    def __init__(
        self, connection: sqlite3.Connection, committees: Sequence[Committee], add: Add
    ) -> None:
        """`committees` grows with the epochs that the replay reaches."""
        self._connection = connection
        self._committees = committees
        self._id = committees[0].id
        self._add_finding = add
        self._chain_starts = self._read_chain_starts()
        self.heads: dict[int, bytes] = {}
        """The log's hash at each snapshot from which the replay continued, by position."""
        self._unchecked = {
            state.position: state
            for state in (
                StoredState(committee, position, bytes(kind).decode(errors="replace"), *rest)
                for committee, position, kind, *rest in connection.execute(
                    "SELECT * FROM snapshots WHERE committee = ? AND kind <> 'coming' "
                    "ORDER BY position",
                    (self._id,),
                )
            )
        }

    def _read_chain_starts(self) -> dict[int, bytes]:
        """Read the table `chain_starts`; empty for a file from before pruning existed."""
        table = self._connection.execute("SELECT 1 FROM sqlite_schema WHERE name = 'chain_starts'")
        if table.fetchone() is None:
            return {}
        return dict(
            self._connection.execute(
                "SELECT position, hash FROM chain_starts WHERE committee = ?", (self._id,)
            )
        )

    def get_chain_start(self, position: int, checkpoint: Checkpoint) -> bytes:
        """The hash to which the first record after the snapshot at `position` is chained."""
        return self._chain_starts.pop(position, checkpoint.state)

    def find_begin(self, position: int) -> int | None:
        """The first position from `position` on with a snapshot that follows a gap."""
        begins = (start for start, state in self._unchecked.items() if state.kind == "begin")
        return min((start for start in begins if start >= position), default=None)

    def begin(self, position: int, application: Application) -> Checkpoint | None:
        """Load the snapshot at `position` into the replay; None if it is missing or unproven."""
        state = self._unchecked.pop(position, None)
        if state is None:
            return None
        try:
            checkpoint, data = self._check(state)
        except EconodeError as error:
            self._add_finding("snapshots", f"{position}", str(error))
            return None
        try:
            application.load_state(data, position, checkpoint.head)
        except UnsupportedSemantics:
            raise
        except EconodeError as error:
            self._add_finding(
                "snapshots", f"{position}", f"the replay cannot read this state: {error}"
            )
            return None
        self.heads[position] = checkpoint.head
        return checkpoint

    def compare(self, position: int, application: Application | None) -> None:
        """Compare the snapshot at `position`, if any, with the state of the replay."""
        state = self._unchecked.pop(position, None)
        if state is None:
            return
        try:
            checkpoint, _ = self._check(state)
        except EconodeError as error:
            self._add_finding("snapshots", f"{position}", str(error))
            return
        if application is None:
            return  # the replay stopped before; that has been reported
        replayed = (application.get_head(), digest_state(application.dump_state()))
        if replayed != (checkpoint.head, checkpoint.state):
            self._add_finding("snapshots", f"{position}", "the replay gives another state")

    def finish(self) -> None:
        """Report the snapshots, chain starts and chunks that the check did not account for."""
        for position in self._unchecked:
            self._add_finding("snapshots", f"{position}", "of a position that is not held")
        for position in self._chain_starts:
            self._add_finding("chain_starts", f"{position}", "of no state that rows begin behind")
        for position, count in self._connection.execute(
            "SELECT position, count(*) FROM chunks WHERE committee = ?1 AND position NOT IN "
            "(SELECT position FROM snapshots WHERE committee = ?1) GROUP BY position",
            (self._id,),
        ):
            self._add_finding("chunks", f"{position}", f"{count} chunks of no state")

    def _check(self, state: StoredState) -> tuple[Checkpoint, bytes]:
        epoch = state.read_epoch()
        by_epoch = {committee.epoch: committee for committee in self._committees}
        if epoch not in by_epoch:
            raise InvalidSchema(
                f"this snapshot was signed by the members of epoch (membership period) {epoch},"
                f" who cannot be verified: the record of how epoch {self._committees[-1].epoch}"
                " ended was pruned by an older version; start the node, and it fetches that record"
                " from the other members"
            )
        checkpoint = state.check(by_epoch[epoch])
        rows = self._connection.execute(
            "SELECT item, data FROM chunks WHERE committee = ? AND position = ? ORDER BY item",
            (self._id, state.position),
        )
        data = state.join(dict(rows))
        if hash_chunks(cut(data)) != state.leaves or StateTree(state.leaves).root != state.root:
            raise InvalidSchema(
                "the stored hashes of a snapshot of the ledger's state do not match the snapshot's"
                " data"
            )
        return checkpoint, data
