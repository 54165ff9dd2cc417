"""Facts about cells: small named values that a committee orders (`protocols/economy/cells`)."""

from typing import Annotated

import msgspec

from crdt.moves import Fact
from identity.schema import U63, Key, Positive

VALUE_BYTES_MAX = 4096

NAME_CHARS_MAX = 64
NAME_PATTERN = "^[A-Za-z0-9][A-Za-z0-9._/-]*"

CellName = Annotated[
    str,
    msgspec.Meta(min_length=1, max_length=NAME_CHARS_MAX, pattern=rf"{NAME_PATTERN}\Z"),
]
CellValue = Annotated[bytes, msgspec.Meta(max_length=VALUE_BYTES_MAX)]


class CellWritten(Fact, frozen=True, tag="cell_written"):
    """`account` writes a value into `name`, a cell of `owner`, and locks a deposit for it; the one
    for the former value is free again. The same value by the same account keeps its `revision`.
    `ends_ms`: the agreed time at which the cell ends, 0 for never."""

    account: Key
    owner: Key
    name: CellName
    value: CellValue
    revision: Positive
    ends_ms: U63


class CellEnded(Fact, frozen=True, tag="cell_ended"):
    """A cell is gone: `account` deleted it, or without one its time was over."""

    account: Key | None
    owner: Key
    name: CellName
    revision: Positive


class WriterNamed(Fact, frozen=True, tag="writer_named"):
    """`account` lets `writer` write its cells, or from now on no longer."""

    account: Key
    writer: Key
    may_write: bool
