"""The stored records of a seller's runs and sales."""

import msgspec

from crdt.facts.resources import Amounts
from econode.exec.formats.messages import Leftovers, Outcome
from econode.exec.formats.queue_messages import NO_BID, RunUsage
from econode.exec.formats.states import RunState
from node.calls.stored_calls import CallTerms


class FollowerWait(msgspec.Struct):
    """What a follower waits for, by its last `Follow`. `conflict` is a path with two versions."""

    number: int = 0
    after: tuple[tuple[bytes, int], ...] = ()
    edited: dict[bytes, bytes] = {}
    conflict: str = ""


class RunRecord(msgspec.Struct):
    """One command. `checkout` names its working folder until its changes are collected. `mounted`
    are the paths in that folder which the container's mounts hide.

    The `outcome` is set when the processes are gone. The state becomes ENDED a little later.
    """

    job: bytes
    path: bytes
    manifests: tuple[bytes, ...]
    included: bytes = b""
    sale: bytes = b""
    state: RunState = RunState.RECEIVING
    order_bytes: int = 0
    has_all_input: bool = False
    starts: int = 0
    ran_s: float = 0.0
    """The run time of all its starts."""
    usage: RunUsage = RunUsage()
    checkout: str = ""
    mounted: tuple[bytes, ...] = ()
    tail_offset: int = 0
    outcome: Outcome | None = None
    leftovers: Leftovers = Leftovers()
    ended_ms: int = 0
    is_unpaid: bool = False
    """Whether its buyer has given up the sale without paying. The results are then withheld."""
    inherited: bytes = b""
    """The recipe of the changes that earlier jobs have made to the files of its `manifests`."""
    peak_memory_bytes: int = 0
    is_workspace: bool = False
    """A workspace's `inherited` changes also hold its buyer's edits."""
    is_isolated: bool = False
    """Whether it is detached, and its last start had no way out of its container."""
    was_reached: bool = False
    """Whether its buyer has asked for a port, a shell, a step or a signal."""

    @property
    def is_repeatable(self) -> bool:
        """Whether a new start from the order's files can take the place of a lost one."""
        return self.is_isolated and not self.was_reached

    def list_inputs(self) -> tuple[bytes, ...]:
        """The recipes of all manifests that the buyer has sent for the command."""
        return (*self.manifests, self.included, self.inherited)


class SaleRecord(msgspec.Struct, kw_only=True):
    """One paid call, with what its commands have in common. Their order is stored apart."""

    job: bytes
    command: str
    path: bytes
    manifest: bytes
    included: bytes
    created_ms: int
    terms: CallTerms
    width: int
    """The number of cores for which the call's rate is."""
    needs: Amounts
    bid: int = NO_BID
    borrows: bool = False
    may_retry: bool = False
    is_array: bool = False
    is_bulk: bool = False
    is_open: bool = True
    """Whether the buyer may still add commands."""
    core_s: float = 0.0
    """The billable core-seconds of all its commands."""
    surcharge_core_s: float = 0.0
    """The price of their turns, as further core-seconds."""
    has_lost_run: bool = False
    ran_s: float = 0.0
    done: int = 0
    failed: int = 0
    outcome: Outcome | None = None
    """That of its single command, or the reason why an array was stopped."""
    usage: RunUsage | None = None
    """That of its single command, once it has ended."""
    may_pause: bool = False
    awaits_recovery: bool = False
    wait: FollowerWait | None = None
    """Set until a follower has its `inherited` changes."""
    inherited: bytes = b""
