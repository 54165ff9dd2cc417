"""Operations of cells: small named values that a committee orders."""

from typing import Annotated

import msgspec

from crdt.facts.cells import CellName, CellValue
from identity.schema import U63, Key, Positive
from protocols.ledger.operations.body import Body


class WriteCell(Body, frozen=True, tag="write_cell"):
    """Write `value` into a cell of `owner`; None deletes it.

    Refused unless the cell has the revision `expected` (0: no cell exists; None: any revision). The
    cell expires after `lasts_ms` of agreed time unless it is written again; with 0, never.
    """

    owner: Key
    name: CellName
    value: CellValue | None
    expected: U63 | None
    lasts_ms: U63


class NameWriter(Body, frozen=True, tag="name_writer"):
    """Grant or revoke `writer`'s access to write the signer's cells."""

    writer: Key
    may_write: bool


class Prepay(Body, frozen=True, tag="prepay"):
    """Pay `amount` to `to`, and add it to a cell of the signer that only this operation writes: the
    sum of all that it has paid that account for `purpose`."""

    to: Key
    purpose: Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
    amount: Positive
