"""The part of a genesis that a network takes over from one that has lost its quorum."""

from collections.abc import Set
from typing import Annotated

import msgspec

from crdt.facts.cells import PREPAID, PREPAID_DIGITS, RECORD_DEPOSIT, CellName, CellValue
from identity.schema import U63, Amount, Digest, Key, Positive

RECORDS_MAX = 16_384
"""The most bonds, cells or named writers. The facts for all of them fit into one log entry."""
_Bounded = msgspec.Meta(max_length=RECORDS_MAX)


class CarriedBond(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    account: Key
    amount: Positive


class CarriedCell(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A cell (a small named value), for which the account `holder` has locked a deposit."""

    owner: Key
    name: CellName
    value: CellValue
    revision: Positive
    holder: Key
    ends_ms: U63

    @property
    def deposit(self) -> int:
        return RECORD_DEPOSIT + len(self.value)


class CarriedWriter(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An account that may write the cells of `owner`."""

    owner: Key
    writer: Key


class Predecessor(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The state of `network` after the entry `head` at `position`, apart from the credits that the
    genesis lists for members and accounts."""

    network: Digest
    origin: Digest
    """The first network in the line of predecessors."""
    position: U63
    head: Digest
    treasury: Amount
    burned: Amount
    elsewhere: Amount
    """The credits that stay in other committees of the predecessors."""
    cell_revision: Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]
    bonds: Annotated[tuple[CarriedBond, ...], _Bounded]
    cells: Annotated[tuple[CarriedCell, ...], _Bounded]
    writers: Annotated[tuple[CarriedWriter, ...], _Bounded]

    def count_credits(self) -> int:
        deposits = sum(cell.deposit for cell in self.cells) + RECORD_DEPOSIT * len(self.writers)
        return self.treasury + self.burned + deposits + sum(bond.amount for bond in self.bonds)

    def find_flaw(self, accounts: Set[bytes]) -> str | None:
        """Why this inherited state is invalid for a genesis with these accounts, or None."""
        referenced = {bond.account for bond in self.bonds}
        referenced.update(key for cell in self.cells for key in (cell.owner, cell.holder))
        referenced.update(key for grant in self.writers for key in (grant.owner, grant.writer))
        if not referenced <= accounts:
            return "it names an account that the genesis lacks"
        if len({(cell.owner, cell.name) for cell in self.cells}) < len(self.cells):
            return "a cell stands twice"
        if len(set(self.writers)) < len(self.writers):
            return "a writer stands twice"
        for cell in self.cells:
            if cell.revision > self.cell_revision:
                return f"the revision of the cell {cell.name} is above cell_revision"
            is_prepaid_total = cell.value.isdigit() and len(cell.value) == PREPAID_DIGITS
            if cell.name.startswith(PREPAID) and not is_prepaid_total:
                return f"the cell {cell.name} does not hold {PREPAID_DIGITS} digits"
        return None
