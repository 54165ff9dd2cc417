"""The messages between the benchmark and a member process: one JSON document per line."""

from typing import Literal

import msgspec

EVENTS_MAX = 256


class Event(msgspec.Struct, frozen=True):
    """An event at a member: it lost a connection, or it left or began a view (a primary's term).

    A view counts as left once the member's VIEW-CHANGE message is on disk.
    """

    name: Literal["link_lost", "view_left", "view_begun"]
    at_s: float
    subject: str
    """The PeerId of the lost peer, or the view's number."""


class MemberReady(msgspec.Struct, frozen=True, tag="ready"):
    """The member's first message: its node is running, and listens at `address`."""

    peer: str
    address: str


class Meet(msgspec.Struct, frozen=True, tag="meet"):
    """Tells the member the addresses of the other members, by PeerId."""

    addresses: dict[str, str]


class LoadOrder(msgspec.Struct, frozen=True, tag="load"):
    """Tells the member to keep `outstanding` operations pending from now on.

    A value of 0 ends the load, and waits for the pending operations. Each operation makes `bundle`
    payments. With `together` the payments are single transfers, which the node may join into one
    operation.
    """

    outstanding: int
    bundle: int = 1
    together: bool = False


class ReadingRequest(msgspec.Struct, frozen=True, tag="read"):
    """Asks the member for a `MemberReading`."""


class MemberReading(msgspec.Struct, frozen=True, tag="reading", kw_only=True):
    """A member's reply to every command: its counters since it started."""

    at_s: float
    """The time of the reading, on a clock that all processes of the machine share."""
    cpu_s: float
    rss_bytes: int
    frames_out: int
    bytes_out: int
    drops: int
    faults: int
    batches: int
    operations: int
    connected: int
    view: int
    position: int
    """The position of the last executed batch."""
    head: str
    """Hash of the log at that position, in hex."""
    longest_gap_s: tuple[float, float]
    """The start and end of the longest time without an executed operation since the last reading,
    on the clock of `at_s`. The two are equal if there was no such time.
    """
    queues: dict[str, int]
    """The length of each of the member's queues, by name. The node bounds all of them."""
    events: tuple[Event, ...]
    """The events since the last reading, at most EVENTS_MAX."""
    transfers: int
    """The number of state snapshots that this process has fetched and loaded to catch up."""
    latencies_ms: tuple[float, ...]
    """The time from submission to execution of each operation that this member's load has completed
    since the last reading, in ascending order.
    """


Command = Meet | LoadOrder | ReadingRequest
