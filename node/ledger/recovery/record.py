"""Reads and writes `recovery.json`, the node's record of restores from backup and of splits.

A split means that a peer holds a validly signed history of a committee that contradicts this
node's.
"""

from pathlib import Path
from typing import Annotated

import msgspec

from identity.schema import U63
from node.machine.json_files import read_json, write_json

FILE = "recovery.json"
FILE_BYTES_MAX = 1 << 20
SPLITS_MAX = 256
"""The most peers whose contradicting history is remembered."""

CommitteeHex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{32}\Z")]
PeerId = Annotated[str, msgspec.Meta(pattern=r"^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}\Z")]


class Split(msgspec.Struct, frozen=True, kw_only=True):
    """A split: `peer` has shown a validly signed batch at `position` that differs from ours."""

    committee: CommitteeHex
    peer: PeerId
    position: U63
    signed_ms: U63
    """When the peer's batch was signed: the latest clock reading in its COMMIT votes."""
    is_first: bool
    """Whether `position` is known to be the first difference. False if the histories may have split
    earlier, in a part that one side has pruned.
    """
    stops: bool
    """Whether this node has stopped taking part in the committee because of the split."""

    def describe(self) -> str:
        where = "at" if self.is_first else "at or before"
        return (
            f"the ledger has split {where} position {self.position}: {self.peer} holds a validly"
            " signed history that contradicts this node's"
        )


class ChosenPeer(msgspec.Struct, frozen=True):
    """The peer whose history the owner chose with `econode ledger rejoin`. Until this node has
    executed `position`, it takes batches only from `peer`.
    """

    committee: CommitteeHex
    position: U63
    peer: PeerId


class RecoveryRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the file."""

    format: Annotated[int, msgspec.Meta(le=1)] = 1
    restored_ms: U63 = 0
    """When the node's data directory was last restored from a backup."""
    splits: tuple[Split, ...] = ()
    settled_ms: dict[CommitteeHex, U63] = {}
    """For each committee, the time of the owner's decision to keep this node's history. A
    conflicting history that was signed up to that time no longer stops this node.
    """
    source: ChosenPeer | None = None
    cuts: dict[CommitteeHex, U63] = {}
    """For each committee that was rejoined: the position of the split. The
    home's other files are yet to be rewound to it.
    """

    def settle(self, committee: str, now_ms: int) -> RecoveryRecord:
        """Return this record with the owner's decision to keep this node's history.

        The decision is dated late enough to cover all known splits, even one whose signers' clocks
        were ahead of `now_ms`.
        """
        signing_times = (split.signed_ms for split in self.splits if split.committee == committee)
        until_ms = max(now_ms, self.settled_ms.get(committee, 0), *signing_times)
        return msgspec.structs.replace(self, settled_ms=self.settled_ms | {committee: until_ms})


def read_record(home: Path) -> RecoveryRecord:
    """The home's recovery record, which is empty if its file is missing. Raises Problem."""
    effect_of_deleting = "splits are then found again when the peers connect"
    return (
        read_json(home / FILE, RecoveryRecord, FILE_BYTES_MAX, effect_of_deleting)
        or RecoveryRecord()
    )


def write_record(home: Path, record: RecoveryRecord) -> None:
    """Write the recovery record. Raises Problem, and then leaves the file unchanged."""
    write_json(home / FILE, record)
