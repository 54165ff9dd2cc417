"""Log records of changes to cells: small named values that a committee stores and updates by
consensus.

Their rules are in `protocols/ledger/cells`.
"""

from typing import Annotated

import msgspec

from crdt.moves import Fact
from identity.schema import U63, Key, Positive

VALUE_BYTES_MAX = 4096
RECORD_DEPOSIT = 256
"""The deposit for a cell or a named writer. A cell adds one credit for each byte of its value."""
PREPAID = "prepaid/"
"""The name prefix of the cells that only `Prepay` writes."""
PREPAID_DIGITS = 32

NAME_CHARS_MAX = 64
NAME_PATTERN = "^[A-Za-z0-9][A-Za-z0-9._/-]*"

CellName = Annotated[
    str,
    msgspec.Meta(min_length=1, max_length=NAME_CHARS_MAX, pattern=rf"{NAME_PATTERN}\Z"),
]
CellValue = Annotated[bytes, msgspec.Meta(max_length=VALUE_BYTES_MAX)]


class CellWritten(Fact, frozen=True, tag="cell_written"):
    """Records a write to a cell, a small named value that the committee stores.

    `account` wrote a value to `owner`'s cell `name` and locked a deposit for it; the previous
    value's deposit is released. Rewriting the same value from the same account keeps the
    `revision`. `ends_ms` is the agreed time at which the cell expires, 0 for never.
    """

    account: Key
    owner: Key
    name: CellName
    value: CellValue
    revision: Positive
    ends_ms: U63


class CellEnded(Fact, frozen=True, tag="cell_ended"):
    """Records that a cell (a small named value that the committee stores) was deleted or expired.

    `account` deleted it; if there is no account, it expired.
    """

    account: Key | None
    owner: Key
    name: CellName
    revision: Positive


class WriterNamed(Fact, frozen=True, tag="writer_named"):
    """Records that an account granted or revoked another account's right to write its cells (small
    named values that the committee stores).

    `account` owns the cells, and `writer` is the other account.
    """

    account: Key
    writer: Key
    may_write: bool
