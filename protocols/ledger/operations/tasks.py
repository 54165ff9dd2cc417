"""Further operations on tasks: heartbeats, judges' scores, the buyer's acceptance or cancellation,
and the keys to encrypted inputs.
"""

from typing import Annotated

import msgspec
from msgspec import UNSET, UnsetType

from crdt.facts.tasks import Ppm, Round, Score
from identity.schema import Digest, Key, Salt
from identity.sealing import BOX_BYTES
from protocols.ledger.operations.body import Body
from protocols.ledger.sampling import WORKERS_MAX

BEATS_MAX = 64


class Beat(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The task's seller is alive, and reports that `progress_ppm` of the work is done. From version
    5 of the rules on, checkers, judges and voters send it too; their progress is ignored.
    """

    task: Digest
    round: Round
    progress_ppm: Ppm


class Heartbeat(Body, frozen=True, tag="heartbeat"):
    """Heartbeats for several running tasks. A task's reported progress may never decrease."""

    beats: Annotated[tuple[Beat, ...], msgspec.Meta(min_length=1, max_length=BEATS_MAX)]


class ScoreOpening(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A judge's score, which it sealed before (`CommitWork`, `compute_score_commitment`)."""

    task: Digest
    round: Round
    score: Score
    salt: Salt


class RevealScores(Body, frozen=True, tag="reveal_scores"):
    scores: Annotated[tuple[ScoreOpening, ...], msgspec.Meta(min_length=1, max_length=BEATS_MAX)]


class AcceptWork(Body, frozen=True, tag="accept_work"):
    """The buyer pays `paid_ppm` of the price for a delivered result; 0 rejects it. What is not paid
    burns.

    In a task checked within a tolerance, the buyer or the seller sends this after comparing the
    checkers' results with the seller's. `paid_ppm` must then be the whole price, and `refused`
    names the checkers whose results it found not to be close.
    """

    task: Digest
    round: Round
    paid_ppm: Ppm
    refused: Annotated[tuple[Key, ...], msgspec.Meta(max_length=WORKERS_MAX)] | UnsetType = UNSET


class CancelTask(Body, frozen=True, tag="cancel_task"):
    """The buyer cancels its task. That is free until the task is awarded, costs a share of the
    price while it is being worked on, and is impossible once the result is sealed.
    """

    task: Digest


class TaskKey(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The key to an encrypted input, in a box that only `reader` opens (`identity/sealing.py`)."""

    task: Digest
    round: Round
    reader: Key
    box: Annotated[bytes, msgspec.Meta(min_length=BOX_BYTES, max_length=BOX_BYTES)]


class GiveKeys(Body, frozen=True, tag="give_keys"):
    """The buyer gives sellers and checkers the keys to the encrypted inputs that they must read."""

    keys: Annotated[tuple[TaskKey, ...], msgspec.Meta(min_length=1, max_length=BEATS_MAX)]
