"""The requests for a run's two-way streams: its terminal, further shells, and its ports.

Each direction is a series of numbered segments. The buyer keeps up to WINDOW requests under way,
which is the flow control: a `Read` is the seller's permission to send one segment as soon as it has
any. All requests are safe to repeat, so a stream goes on after an outage.
"""

from typing import Annotated

import msgspec

from econode.exec.formats.queue_messages import RunId

WINDOW = 8
SEGMENT_BYTES_MAX = 128 << 10
STREAMS_MAX = 64
"""The most streams that one buyer has open at a seller."""
MAIN_TERMINAL = 0
"""The stream of a command's own terminal. The buyer chooses the numbers of all others."""

Port = Annotated[int, msgspec.Meta(ge=1, le=65_535)]
_Number = Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]
_Data = Annotated[bytes, msgspec.Meta(max_length=SEGMENT_BYTES_MAX)]
_Dimension = Annotated[int, msgspec.Meta(ge=0, le=10_000)]
Size = tuple[_Dimension, _Dimension]
"""Rows and columns."""


class Open(msgspec.Struct, frozen=True, tag="open"):
    """Connects to a `port` on the container's loopback, or else starts `argv` on a new terminal.

    Without a `size`, that terminal neither echoes nor changes line ends. The request is not taken
    until the run has started.
    """

    run: RunId
    stream: _Number
    port: Port | None = None
    argv: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=4_096)] = ()
    size: Size | None = None


class Write(msgspec.Struct, frozen=True, tag="write"):
    """A segment for the run, or a terminal's new `size`. Interactive ones overtake bulk data."""

    run: RunId
    stream: _Number
    number: _Number
    data: _Data
    is_last: bool = False
    size: Size | None = None
    is_interactive: bool = False


class Read(msgspec.Struct, frozen=True, tag="read"):
    """Asks for a segment. It confirms those that are at least WINDOW numbers older."""

    run: RunId
    stream: _Number
    number: _Number
    is_interactive: bool = False


class Segment(msgspec.Struct, frozen=True, tag="segment"):
    """Output, which is empty after a quiet time. A shell's last one has its `exit_code`.

    Without `is_taken`, the request must be sent again.
    """

    data: _Data = b""
    is_last: bool = False
    exit_code: Annotated[int, msgspec.Meta(ge=0, le=255)] | None = None
    is_taken: bool = True


class Close(msgspec.Struct, frozen=True, tag="close"):
    """Closes a stream in both directions."""

    run: RunId
    stream: _Number


StreamRequest = Open | Write | Read | Close
