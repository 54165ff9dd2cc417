"""Sets up the bonds, cells and common credits that a genesis takes over from its predecessor."""

from collections.abc import Iterator

from msgspec.structs import asdict

from crdt.facts import COMMON, Fact, Minted
from crdt.facts.cells import RECORD_DEPOSIT, CellWritten, WriterNamed
from protocols.economy.books import compute_moves
from protocols.economy.cells.store import Cell, Cells
from protocols.predecessor import Predecessor


def mint(former: Predecessor) -> Iterator[Fact]:
    """The facts of the genesis entry that follow those of members and accounts."""
    for bond in former.bonds:
        moves = compute_moves((COMMON, "minted", bond.account, "bonded", bond.amount))
        yield Minted(account=bond.account, moves=moves)
    for cell in former.cells:
        moves = compute_moves((COMMON, "minted", cell.holder, "locked", cell.deposit))
        yield CellWritten(
            cell.holder, cell.owner, cell.name, cell.value, cell.revision, cell.ends_ms, moves=moves
        )
    for each in former.writers:
        moves = compute_moves((COMMON, "minted", each.owner, "locked", RECORD_DEPOSIT))
        yield WriterNamed(account=each.owner, writer=each.writer, may_write=True, moves=moves)
    moves = compute_moves(
        (COMMON, "minted", COMMON, "treasury", former.treasury),
        (COMMON, "minted", COMMON, "burned", former.burned),
    )
    yield Minted(account=COMMON, moves=moves)


def make_cells(former: Predecessor) -> Cells:
    cells = (Cell(**asdict(each), deposit=each.deposit) for each in former.cells)
    return Cells(cells, former.cell_revision, ((x.owner, x.writer) for x in former.writers))
