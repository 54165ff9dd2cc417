"""Rebuilds a committee's in-memory state (its `Chain`) from the ledger when the node starts.

It loads the newest stored snapshot, and executes the later batches again.
"""

import logging
from dataclasses import dataclass
from pathlib import Path

from identity.errors import EconodeError, InvalidBytes
from node.ledger.ledger import Ledger
from node.ledger.rows import LedgerError, make_genesis_batch
from node.ledger.states import StoredState, read_checkpoint
from node.logger.lines import about
from protocols.ledger.chain import Chain
from protocols.ledger.requests import parse_request
from protocols.ledger.semantics import UnsupportedSemantics
from protocols.pbft.trail import Passed, Trail

logger = logging.getLogger("econode.replay")

REPLAY_BATCHES = 256
REPLAY_BYTES = 16 * 1024 * 1024
OTHER_RULES_REMEDY = (
    "keep the file, run the release that wrote it, and report both versions as a bug"
)
"""The advice when this program cannot reproduce an intact ledger. Fetching the log again cannot
help, since peers hold the same log, and deleting the file may lose its last copy.
"""


@dataclass(frozen=True, slots=True)
class Replayed:
    """The snapshot that a replay began from (None: the genesis), and the checkpoints (periodic
    digests of the state) that it computed on the way.
    """

    start: StoredState | None
    passed: tuple[Passed, ...] = ()


async def replay(ledger: Ledger, path: Path, chain: Chain) -> Replayed:
    """Advance `chain` from its genesis to the end of the committee's log in `ledger`.

    A ledger without the committee gets the genesis entry. `path` is the ledger's file. Raises
    EconodeError for a ledger that is damaged, or that this program executes differently.
    """
    if ledger.is_light:
        raise EconodeError(
            f"{path} is the ledger of a light node, and holds only its own account and tasks. Set"
            " [network] light = true in config.toml, or move the file away: the node then fetches"
            " the log from its peers."
        )
    committee = chain.get_committee()
    last = await ledger.get_last(committee.id)
    if last is None:
        ledger.append(make_genesis_batch(committee.network, chain.genesis_entry))
        await ledger.flush()
        return Replayed(None)
    last_position, last_hash = last
    start = await _load_newest_snapshot(ledger, path, chain)
    checkpoint_trail = Trail(chain.state.parameters.checkpoint_batches, last_position)
    position = chain.get_position() + 1
    while position <= last_position:
        batches = await ledger.read_batches(
            committee.id, position, count_max=REPLAY_BATCHES, bytes_max=REPLAY_BYTES
        )
        for batch in batches:
            current_committee = chain.get_committee()
            requests = [parse_request(data, current_committee)[0] for data in batch.operations]
            chain.execute(batch.position, batch.time_ms, batch.digest, requests)
            checkpoint_trail.note(chain)
        if not batches or chain.get_position() < position:
            break
        position = chain.get_position() + 1
    if chain.get_head() != last_hash:
        raise EconodeError(
            f"{path}: replaying the ledger's operations gives a different final hash than the"
            " recorded one. Run `econode ledger verify`. If it finds that this program's rules"
            f" differ, {OTHER_RULES_REMEDY}."
        )
    return Replayed(start, tuple(checkpoint_trail.passed))


async def _load_newest_snapshot(ledger: Ledger, path: Path, chain: Chain) -> StoredState | None:
    """Load the newest valid snapshot into `chain`.

    A damaged snapshot is skipped, unless it follows a gap in the log: then the start fails.
    """
    genesis = (chain.dump_state(), 0, chain.get_head())
    committee = chain.get_committee()
    for snapshot in await ledger.read_snapshots(committee.id):
        is_decoding_intact_data = False
        try:
            data = snapshot.join(await ledger.read_chunks(committee.id, snapshot.position))
            head = read_checkpoint(snapshot.certificate).head
            is_decoding_intact_data = (
                True  # the bytes match their hash, so a failure here is no damage
            )
            chain.load_state(data, snapshot.position, head)
            is_decoding_intact_data = False
            snapshot.check(chain.find_committee(snapshot.read_epoch()))
        except UnsupportedSemantics:
            raise
        except (InvalidBytes, LedgerError) as error:
            if snapshot.kind == "begin" and is_decoding_intact_data:
                raise EconodeError(
                    f"{path}: this program cannot read the snapshot of the state at"
                    f" {snapshot.position}: {error}. It matches its hash, so {OTHER_RULES_REMEDY}."
                ) from None
            if snapshot.kind == "begin":
                raise EconodeError(
                    f"{path}: the snapshot of the state at {snapshot.position}, from which the log"
                    f" continues, is damaged: {error}. Restore the file from a backup, or move it"
                    " away: the node fetches it again from its peers."
                ) from None
            logger.warning(
                "the snapshot of the state at %d in the ledger cannot be used: %s",
                snapshot.position,
                error,
                extra=about("state_damaged", position=snapshot.position),
            )
            chain.load_state(*genesis)
        else:
            return snapshot
    return None
