"""Fines and strikes for results that enough members contradict, from version 5 of the rules on.

Honest machines can differ in a last digit, so an account keeps its bond (staked credits) after a
first wrong result. It pays a fine, its offer of that capability is withdrawn, and a "strike" is
recorded. The fine makes a lie a loss however rarely results are checked. An account that offers the
capability again and is outvoted again within `STRIKE_MS` loses its bond.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

import msgspec

from crdt.facts import OfferedCapability, Outvoted
from protocols.genesis import PPM
from protocols.ledger.availability import set_offer
from protocols.ledger.books import Books
from protocols.ledger.sampling import FINE_MULTIPLE
from protocols.ledger.seller_model import Strike
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.slashing import compute_fine_moves
from protocols.ledger.task_terms import compute_check_fee

STRIKE_MS = 30 * 24 * 3_600_000


@dataclass(frozen=True, slots=True)
class ProvenFault:
    """`party` revealed the digest `output`, and enough members agree on `result`. `due` is the fine
    in credits."""

    party: bytes
    output: bytes
    result: bytes
    is_rejection: bool
    due: int


def make_fault(books: Books, task: Task, party: bytes, result: bytes) -> ProvenFault:
    """The fault of a party whose whole result differs from `result`."""
    work = task.works[party]
    assert work.output is not None
    due = _compute_fine(books, task, party)
    return ProvenFault(party, work.output, result, bool(work.rejection), due)


def is_repeated(books: Books, task: Task, fault: ProvenFault) -> bool:
    """Whether the wrong result is a repeat offence, which costs the party its bond. It is one if
    the task was awarded after the party, with a strike on record, offered the capability again.
    Under rules without strikes, every wrong result costs the bond."""
    if not task.rules.strikes:
        return True
    strike = books.strikes.get((fault.party, task.capability))
    if strike is None or strike.renewed_ms is None or fault.is_rejection:
        return False
    return task.awarded_ms >= strike.renewed_ms


def fine(books: Books, task: Task, fault: ProvenFault) -> None:
    """Fine a party for its wrong result, and record a strike if it has none. A wrong rejection of
    the input may come from a temporary fault of the machine, so it is fined without a strike."""
    party = fault.party
    output = fault.output
    result = fault.result
    is_strike = not fault.is_rejection and (party, task.capability) not in books.strikes
    if is_strike:
        strike = Strike(party, task.capability, task.id, output, result, books.time_ms)
        books.strikes[party, task.capability] = strike
        agent = books.agents[party]
        remaining = tuple(
            offered for offered in agent.capabilities if offered.id != task.capability
        )
        set_offer(books, party, replace(agent, capabilities=remaining))
    moves = compute_fine_moves(books, party, fault.due)
    books.emit(
        Outvoted(
            task=task.id,
            round=task.round,
            party=party,
            capability=task.capability,
            output=output,
            result=result,
            fine=sum(move.amount for move in moves),
            strike=is_strike,
            moves=moves,
        )
    )


def renew(books: Books, account: bytes, capabilities: Collection[bytes]) -> None:
    """Record that the account offers these capabilities again despite its strikes."""
    for capability in capabilities:
        if is_struck(books, account, capability):
            strike = books.strikes[account, capability]
            renewed = msgspec.structs.replace(strike, renewed_ms=books.time_ms)
            books.strikes[account, capability] = renewed


def is_struck(books: Books, account: bytes, capability: bytes) -> bool:
    """True while a strike keeps the capability out of the account's offers."""
    strike = books.strikes.get((account, capability))
    return strike is not None and strike.renewed_ms is None


def drop_struck(
    books: Books, account: bytes, capabilities: tuple[OfferedCapability, ...]
) -> tuple[OfferedCapability, ...]:
    return tuple(offered for offered in capabilities if not is_struck(books, account, offered.id))


def drop_expired(books: Books) -> None:
    while books.strikes:
        key, oldest = next(iter(books.strikes.items()))
        if books.time_ms < oldest.time_ms + STRIKE_MS:
            return
        del books.strikes[key]


def _compute_fine(books: Books, task: Task, party: bytes) -> int:
    if party == task.executor:
        return FINE_MULTIPLE * task.price * PPM // task.terms.audit_ppm
    # A checker's fine is capped by the check fee: a buyer and its own seller could inflate the
    # price at no cost, but not the fee.
    fee = compute_check_fee(books.get_parameters(task), task.terms, task.budget)
    return FINE_MULTIPLE * min(task.price, fee)
