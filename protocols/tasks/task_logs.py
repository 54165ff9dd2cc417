"""Messages by which a buyer reads the standard error, progress and failure of its task's run.

They travel between the buyer (`requester`) and the seller (`agent`), through one member if the two
are not connected. The report is encrypted for the buyer, because it can quote a secret input.
"""

import hmac
from typing import Annotated, Literal

import msgspec

from crdt.facts.tasks import Ppm
from identity import schema, sealing
from identity.keys import PrivateKey
from identity.schema import U63, Digest, Key
from protocols.messages import Hop

FEATURE = "task-logs"
"""The last part of the protocol id by which a peer shows that it takes these messages."""
TEXT_BYTES_MAX = 16 * 1024
"""The most bytes of standard error in one report."""
FAILURE_CHARS_MAX = 1_000
REPORT_BYTES_MAX = 24 * 1024

Nonce = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
Obstacle = Literal["unlinked", "outdated"]


class WantTaskLog(Hop, frozen=True, tag="want_task_log"):
    """A task's buyer asks a seller for a report of its run, with its standard error from `offset`
    on.
    """

    task: Digest
    requester: Key
    agent: Key
    nonce: Nonce
    offset: U63


class GiveTaskLog(Hop, frozen=True, tag="give_task_log"):
    """The answer to the request with this nonce: an encrypted `RunReport`, or the reason why the
    relaying member cannot reach the seller.
    """

    nonce: Nonce
    sealed: Annotated[bytes, msgspec.Meta(max_length=REPORT_BYTES_MAX + sealing.OVERHEAD_BYTES)]
    obstacle: Obstacle | None = None


class RunReport(msgspec.Struct, frozen=True):
    """A seller's unchecked report of its runs of one task. `text` is its standard error from byte
    `offset` on; `end` is the total length so far. `limit` names the resource limit that a failed
    run hit. A seller with no record of the task leaves all fields at their defaults."""

    running: bool = False
    progress_ppm: Ppm = 0
    offset: U63 = 0
    end: U63 = 0
    text: Annotated[bytes, msgspec.Meta(max_length=TEXT_BYTES_MAX)] = b""
    failure: Annotated[str, msgspec.Meta(max_length=FAILURE_CHARS_MAX)] = ""
    limit: Annotated[str, msgspec.Meta(max_length=64)] = ""


def seal_report(agent: PrivateKey, request: WantTaskLog, report: RunReport) -> bytes:
    return sealing.seal(_derive_secret(agent, request.requester, request), schema.encode(report))


def open_report(requester: PrivateKey, request: WantTaskLog, sealed: bytes) -> RunReport:
    """Decrypt a report. Raises InvalidSeal unless the seller encrypted it for this request, or
    InvalidBytes.
    """
    key = sealing.derive_key(_derive_secret(requester, request.agent, request), sealed)
    return decode_report(sealing.unseal(key, sealed))


def decode_report(data: bytes) -> RunReport:
    """Decode a decrypted report. Raises InvalidBytes."""
    return schema.decode(data, RunReport, size_max=REPORT_BYTES_MAX)


def _derive_secret(me: PrivateKey, other: bytes, request: WantTaskLog) -> bytes:
    context = b"econode/task-log" + request.task + request.nonce
    return hmac.digest(sealing.agree(me, other), context, "sha256")
