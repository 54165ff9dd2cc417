"""A direct pack, and the decoding of its seller's response.

A direct pack is a batch of an Executor's calls that goes straight to one seller (a `Partner`),
without an auction.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple, cast

from econode.formats.direct_packs import Failure
from econode.formats.file_list import decode_with_files
from econode.formats.pack_format import LEFT_OUT, OUTPUT, InvalidPack, decode_results
from econode.pool.calls import Call, Delivery, Program
from econode.pool.remote.partners import Partner
from econode.pool.results.notes import clean


class Failed(NamedTuple):
    """A seller's reason for giving a call no result."""

    failure: Failure
    detail: str


Given = Delivery | Failed | None
"""A seller's response for one call: its output, its failure, or None if the call was not run."""


@dataclass(slots=True, eq=False)
class Pack:
    """A batch of calls of one function, sent to one seller.

    When the pack has ended, `given` has the seller's response for each call, and the callback
    `then` is called with the pack. If the seller did not respond, all entries of `given` are None.
    If the seller failed while it had the pack, so that a call may have crashed it, `loss` holds the
    error's text.

    `is_second` marks a pack that repeats calls which another seller has run. Such a pack waits
    longer for a busy seller, rather than being sent elsewhere.
    """

    program: Program
    partner: Partner
    calls: list[Call]
    then: Callable[["Pack"], None]
    is_second: bool = False
    given: list[Given] = field(default_factory=list)
    loss: str = ""
    seconds: float = 0.0
    """The billed time of each call that was run."""
    number: int | None = None
    sent_s: float = field(default_factory=time.monotonic)
    is_cancelled: bool = False


def read_given(output: memoryview, count: int) -> list[Given]:
    """Decode a seller's response to a pack of `count` calls. Raises InvalidPack."""
    # Slices of a memoryview copy nothing, so a large result is copied only once.
    results = decode_results(cast(bytes, output), count)
    return [_read_one(status, payload) for status, payload in results]


def _read_one(status: int, payload: bytes) -> Given:
    try:
        if status == OUTPUT:
            return Delivery(*decode_with_files(payload))
        if status == LEFT_OUT:
            return None
        reason = clean(str(payload[1:1_000], "utf-8", "replace"))
        return Failed(Failure(bytes(payload[:1])), reason)
    except ValueError as error:  # a malformed list of files, or an unknown kind of failure
        raise InvalidPack(clean(str(error))) from None
