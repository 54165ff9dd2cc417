"""Rules for cells (small named values in the ledger): who may write one, its cost, and its expiry.

A write that expects a revision is a compare-and-swap: of all who found a cell absent, only one
writes it. The new revision is a fencing token: a lease's holder presents it, and anybody who has
seen a higher one rejects it. So clocks decide only how long others wait for a dead holder.

An owner names the accounts that may write its cells, since each of the owner's machines has its own
account. A writer locks a deposit for the space that its value takes, until the next value replaces
it.
"""

import hashlib

from crdt.facts import Move, Paid
from crdt.facts.cells import PREPAID as PREPAID
from crdt.facts.cells import PREPAID_DIGITS, CellEnded, CellWritten, WriterNamed
from crdt.facts.cells import RECORD_DEPOSIT as RECORD_DEPOSIT
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.cells.store import Cell, CellStore
from protocols.ledger.operations.cells import NameWriter, Prepay, WriteCell
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.refused import OperationRefused

DEPOSITS_MAX = 16 * 1024 * 1024
"""The limit on all deposits for cells and writers in a committee. It keeps the state small, however
many credits there are.
"""
PREPAID_DEPOSIT = RECORD_DEPOSIT + PREPAID_DIGITS
SERIES_UNIT = 10**20
"""From version 5 of the rules on, the running total in a new `prepaid/` cell starts at the cell's
revision times this. Its leading digits are then a series number, which distinguishes it from an
earlier cell that the payer deleted."""
ACTORS, NAMES = "actors/", "names/"
"""The name prefixes of the cells that decide whose code a node runs. From version 5 on, only their
owner may write them.
"""
ENDED_MAX = 256
"""The most cells that expire in one batch; further expired cells wait for the next batches."""


def execute(books: Books, ordered: OrderedOperation) -> None:
    """An operation about cells. Raises OperationRefused."""
    match ordered.operation.body:
        case Prepay() as body:
            _prepay(books, ordered, body)
        case WriteCell() as body:
            is_own_deletion = body.value is None and body.owner == ordered.signer
            if body.name.startswith(PREPAID) and not is_own_deletion:
                raise OperationRefused("reserved_cell")
            is_foreign = body.owner != ordered.signer and body.name.startswith((ACTORS, NAMES))
            if is_foreign and books.rules.reserved_cells:
                raise OperationRefused("reserved_cell")
            _write(books, ordered, body)
        case NameWriter() as body:
            _set_write_access(books, ordered, body)


def _write(books: Books, ordered: OrderedOperation, body: WriteCell) -> None:
    signer = ordered.signer
    cells = books.cells
    if signer != body.owner and (body.owner, signer) not in books.cells.writers:
        raise OperationRefused("not_a_writer")
    former = cells.get(body.owner, body.name)
    if former is not None and former.is_over(books.time_ms):
        end_cell(books, former, None)
        former = None
    current_revision = former.revision if former else 0
    if body.expected not in (None, current_revision):
        raise OperationRefused("wrong_revision")
    if body.value is None:
        if former is None:
            raise OperationRefused("unknown_cell")
        end_cell(books, former, signer)
        return
    is_unchanged = former is not None and (former.holder, former.value) == (signer, body.value)
    cell = Cell(
        owner=body.owner,
        name=body.name,
        value=body.value,
        revision=former.revision if former and is_unchanged else cells.revision + 1,
        holder=signer,
        ends_ms=books.time_ms + body.lasts_ms if body.lasts_ms else 0,
        deposit=compute_deposit(body.value),
    )
    moves = _compute_deposit_moves(books, cell, former)
    cells.put(cell)
    cells.revision = max(cells.revision, cell.revision)
    books.emit(
        CellWritten(
            account=signer,
            owner=cell.owner,
            name=cell.name,
            value=cell.value,
            revision=cell.revision,
            ends_ms=cell.ends_ms,
            moves=moves,
        )
    )


def _set_write_access(books: Books, ordered: OrderedOperation, body: NameWriter) -> None:
    signer = ordered.signer
    pair = (ordered.signer, body.writer)
    if body.writer == signer or (pair in books.cells.writers) == body.may_write:
        raise OperationRefused("nothing_to_change")
    if body.may_write:
        if not books.stake.has(body.writer):
            raise OperationRefused("unknown_account")
        _require_deposit(books, signer, RECORD_DEPOSIT)
        books.cells.writers.add(pair)
        moves = compute_moves((signer, "free", signer, "locked", RECORD_DEPOSIT))
    else:
        books.cells.writers.remove(pair)
        moves = compute_moves((signer, "locked", signer, "free", RECORD_DEPOSIT))
    books.emit(
        WriterNamed(account=signer, writer=body.writer, may_write=body.may_write, moves=moves)
    )


def _prepay(books: Books, ordered: OrderedOperation, body: Prepay) -> None:
    signer = ordered.signer
    if not books.stake.has(body.to):
        raise OperationRefused("unknown_account")
    previous_total = count_prepaid(books.cells, signer, body.to, body.purpose)
    books.require_free(signer, body.amount + (0 if previous_total else PREPAID_DEPOSIT))
    if not previous_total and books.rules.prepaid_series:
        previous_total = (books.cells.revision + 1) * SERIES_UNIT % 10**PREPAID_DIGITS
    total = b"%0*d" % (PREPAID_DIGITS, previous_total + body.amount)
    _write(
        books,
        ordered,
        WriteCell(signer, make_prepaid_cell_name(body.to, body.purpose), total, None, 0),
    )
    moves = compute_moves((signer, "free", body.to, "free", body.amount))
    books.emit(Paid(account=signer, to=body.to, amount=body.amount, moves=moves))


def count_prepaid(cells: CellStore, payer: bytes, to: bytes, purpose: bytes) -> int:
    """The value of the payer's prepayment cell: its series number times SERIES_UNIT, plus the sum
    paid in that series. 0 if there is no such cell."""
    cell = cells.get(payer, make_prepaid_cell_name(to, purpose))
    return 0 if cell is None else int(cell.value)


def make_prepaid_cell_name(to: bytes, purpose: bytes) -> str:
    return PREPAID + hashlib.sha256(to + purpose).hexdigest()[:56]


def compute_deposit(value: bytes) -> int:
    """The deposit that the writer of `value` locks while the cell holds it."""
    return RECORD_DEPOSIT + len(value)


def end_due(books: Books) -> None:
    """End the cells whose time is over."""
    for cell in books.cells.list_over(books.time_ms, ENDED_MAX):
        end_cell(books, cell, None)


def end_cell(books: Books, cell: Cell, account: bytes | None) -> None:
    books.cells.remove(cell.owner, cell.name)
    moves = compute_moves((cell.holder, "locked", cell.holder, "free", cell.deposit))
    books.emit(
        CellEnded(
            account=account, owner=cell.owner, name=cell.name, revision=cell.revision, moves=moves
        )
    )


def _compute_deposit_moves(books: Books, cell: Cell, former: Cell | None) -> tuple[Move, ...]:
    """Lock the deposit for a cell, and free the one for its former value. Raises
    OperationRefused."""
    holder = cell.holder
    amount = cell.deposit
    if former is None:
        _require_deposit(books, holder, amount)
        return compute_moves((holder, "free", holder, "locked", amount))
    increase = amount - former.deposit
    if former.holder == holder:
        _require_deposit(books, holder, increase)
        return compute_moves(
            (holder, "free", holder, "locked", max(0, increase)),
            (holder, "locked", holder, "free", max(0, -increase)),
        )
    _require_deposit(books, holder, amount, freed=former.deposit)
    return compute_moves(
        (former.holder, "locked", former.holder, "free", former.deposit),
        (holder, "free", holder, "locked", amount),
    )


def _require_deposit(books: Books, account: bytes, amount: int, freed: int = 0) -> None:
    """Raise OperationRefused unless the account has `amount` free credits, and all deposits stay
    within DEPOSITS_MAX after `freed` credits of another account are released.
    """
    locked = books.cells.deposits + RECORD_DEPOSIT * len(books.cells.writers)
    if locked - freed + amount > DEPOSITS_MAX:
        raise OperationRefused("too_many_cells")
    books.require_free(account, max(0, amount))
