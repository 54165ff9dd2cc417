"""Sets up the bonds, cells and common credits that a genesis takes over from its predecessor."""

from collections.abc import Iterator

from msgspec.structs import asdict

from crdt.facts import COMMON, Fact, Minted
from crdt.facts.cells import RECORD_DEPOSIT, CellWritten, WriterNamed
from protocols.ledger.amounts import compute_moves
from protocols.ledger.cells.store import Cell, CellStore
from protocols.ledger.successor.predecessor import Predecessor


def mint(predecessor: Predecessor) -> Iterator[Fact]:
    """The facts of the genesis entry that follow those of members and accounts."""
    for bond in predecessor.bonds:
        moves = compute_moves((COMMON, "minted", bond.account, "bonded", bond.amount))
        yield Minted(account=bond.account, moves=moves)
    for cell in predecessor.cells:
        moves = compute_moves((COMMON, "minted", cell.holder, "locked", cell.deposit))
        yield CellWritten(
            cell.holder, cell.owner, cell.name, cell.value, cell.revision, cell.ends_ms, moves=moves
        )
    for grant in predecessor.writers:
        moves = compute_moves((COMMON, "minted", grant.owner, "locked", RECORD_DEPOSIT))
        yield WriterNamed(account=grant.owner, writer=grant.writer, may_write=True, moves=moves)
    moves = compute_moves(
        (COMMON, "minted", COMMON, "treasury", predecessor.treasury),
        (COMMON, "minted", COMMON, "burned", predecessor.burned),
    )
    yield Minted(account=COMMON, moves=moves)


def make_cells(predecessor: Predecessor) -> CellStore:
    cells = (Cell(**asdict(cell), deposit=cell.deposit) for cell in predecessor.cells)
    return CellStore(
        cells,
        predecessor.cell_revision,
        ((grant.owner, grant.writer) for grant in predecessor.writers),
    )
