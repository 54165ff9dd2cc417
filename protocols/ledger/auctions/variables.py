"""Coordination variables: shared values that accounts tune, by buying the right to set them.

A sponsor opens a variable with a pool of credits. In each round, a Vickrey auction sells the right
to set the variable for one term, and the price joins the pool. The winner (the holder) locks a
deposit and sets the value. After the term, the other members report by commit and reveal how far
the objective was reached. The median decides: with 2f + 1 reports it lies between two honest ones.

Unlike other phases, the report phases close at their deadlines, without asking the members for
operations that the primary may have held back. That is safe because the phases are long enough to
replace two primaries, and any 2f + 1 reports (f members may be faulty) give a sound median.
"""

from msgspec.structs import replace

from crdt.facts import (
    COMMON,
    ReportsAsked,
    TermBegan,
    TermEnded,
    VariableClosed,
    VariableOpened,
    VariableSet,
)
from crdt.facts.auctions import AuctionAward, AuctionTerms, Lot
from crdt.facts.market import TermOutcome, VariableTerms
from protocols.genesis import Parameters
from protocols.ledger.amounts import Part, compute_moves, compute_share
from protocols.ledger.auctions.phases import begin_auction
from protocols.ledger.books import Books
from protocols.ledger.market_model import (
    Variable,
    compute_right_id,
    compute_variable_id,
    find_right,
)
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.variables import OpenVariable, SetVariable
from protocols.ledger.refused import OperationRefused

PHASE_MS_MAX = 30 * 24 * 3_600_000
"""Longest term, and longest phase of an auction of a right."""


def open_variable(books: Books, ordered: OrderedOperation, body: OpenVariable) -> None:
    """Open a variable and the auction of its first term. Raises OperationRefused."""
    sponsor = ordered.signer
    terms = body.terms
    if books.is_banned(sponsor):
        raise OperationRefused("banned")
    if len(books.variables) >= books.parameters.variables_open_max:
        raise OperationRefused("too_many_variables")
    if any(other.terms.name == terms.name for other in books.variables.values()):
        raise OperationRefused("name_taken")
    check_terms(books.parameters, terms)
    books.require_free(sponsor, terms.pool)
    committee = books.committee
    id_ = compute_variable_id(committee.network, committee.id, sponsor, ordered.operation.nonce)
    moves = compute_moves((sponsor, "free", sponsor, "escrow", terms.pool))
    books.emit(VariableOpened(variable=id_, sponsor=sponsor, terms=terms, moves=moves))
    _sell_right(books, Variable(id_, sponsor, terms, terms.initial, terms.pool))


def set_variable(books: Books, signer: bytes, body: SetVariable) -> None:
    """Set the value for the rest of the term. Raises OperationRefused."""
    variable = find_variable(books, body.variable, body.round)
    if variable.stage != "term" or signer != variable.holder:
        raise OperationRefused("not_the_holder")
    if books.is_banned(signer):
        raise OperationRefused("banned")
    if variable.changes >= variable.terms.changes_max:
        raise OperationRefused("too_many_changes")
    if not is_in_domain(variable.terms, body.value):
        raise OperationRefused("value_out_of_bounds")
    _keep(books, replace(variable, value=body.value, changes=variable.changes + 1))
    books.emit(
        VariableSet(variable=variable.id, round=variable.round, holder=signer, value=body.value)
    )


def check_terms(rules: Parameters, terms: VariableTerms) -> None:
    """Raise OperationRefused, with the first reason, for terms that no variable can have."""
    if terms.choices:
        if len(set(terms.choices)) < len(terms.choices) or len(terms.choices) < 2:
            raise OperationRefused("choices_not_distinct")
        if (terms.low, terms.high, terms.step) != (0, 0, 1):
            raise OperationRefused("choices_or_numbers")
    elif terms.high <= terms.low or (terms.high - terms.low) % terms.step:
        raise OperationRefused("empty_domain")
    if not is_in_domain(terms, terms.initial):
        raise OperationRefused("value_out_of_bounds")
    if terms.cap < terms.reserve:
        raise OperationRefused("cap_below_reserve")
    if min(terms.bid_ms, terms.reveal_ms) < rules.auction_phase_ms_min:
        raise OperationRefused("phase_too_short")
    if terms.term_ms < rules.variable_phase_ms_min:
        raise OperationRefused("term_too_short")
    if max(terms.bid_ms, terms.reveal_ms, terms.term_ms) > PHASE_MS_MAX:
        raise OperationRefused("duration_too_long")


def is_in_domain(terms: VariableTerms, value: int) -> bool:
    if terms.choices:
        return value < len(terms.choices)
    return terms.low <= value <= terms.high and not (value - terms.low) % terms.step


def find_variable(books: Books, id_: bytes, round_: int) -> Variable:
    """The variable in its round `round_`. Raises OperationRefused."""
    variable = books.variables.get(id_)
    if variable is None:
        raise OperationRefused("unknown_variable")
    if variable.round != round_:
        raise OperationRefused("wrong_round")
    return variable


# --- rounds ------------------------------------------------------------------------------------


def next_due_ms(books: Books) -> int | None:
    """When the next stage ends. Auctions of rights have deadlines of their own."""
    deadlines = (
        variable.deadline_ms for variable in books.variables.values() if variable.stage != "auction"
    )
    return min(deadlines, default=None)


def note_result(books: Books, auction: bytes, awards: tuple[AuctionAward, ...]) -> None:
    """Begin a variable's term if the auction that just ended sold the right to set it. The price,
    which the auction paid to the sponsor, moves into the variable's pool."""
    variable = find_right(books.variables.values(), auction)
    if variable is None:
        return
    sponsor, terms = variable.sponsor, variable.terms
    reward_max = compute_share(variable.pool, terms.reward_ppm)
    holder, price = (awards[0].winner, awards[0].price) if awards else (None, 0)
    parts: list[Part] = [(sponsor, "free", sponsor, "escrow", price)]
    if holder is not None:
        if books.is_banned(holder) or books.stake.get(holder, "free") < terms.deposit:
            holder = None
        else:
            parts.append((holder, "free", holder, "locked", terms.deposit))
    variable = replace(
        variable,
        stage="term",
        deadline_ms=books.time_ms + terms.term_ms,
        pool=variable.pool + price,
        holder=holder,
        reward_max=reward_max if holder is not None else 0,
        changes=0,
        reports=(),
    )
    _keep(books, variable)
    books.emit(
        TermBegan(
            variable=variable.id,
            round=variable.round,
            holder=holder,
            price=price,
            reward_max=variable.reward_max,
            deadline_ms=variable.deadline_ms,
            moves=compute_moves(*parts),
        )
    )


def end_term(books: Books, variable: Variable) -> None:
    """The term is over: ask for reports if there is something to measure."""
    if variable.holder is None:
        begin_round(books, variable)
    elif not variable.changes:
        settle_term(books, variable, "unset")
    else:
        deadline_ms = books.time_ms + books.parameters.variable_report_ms
        variable = replace(variable, stage="report", deadline_ms=deadline_ms)
        _keep(books, variable)
        books.emit(
            ReportsAsked(variable=variable.id, round=variable.round, deadline_ms=deadline_ms)
        )


def settle_term(
    books: Books,
    variable: Variable,
    outcome: TermOutcome,
    objective_ppm: int | None = None,
    right: tuple[bytes, ...] = (),
) -> None:
    """Pay the holder and the reporters in `right` (those close to the median), release or burn the
    holder's deposit, and begin the next round."""
    terms, holder, sponsor = variable.terms, variable.holder, variable.sponsor
    assert holder is not None
    reward = 0
    if outcome == "met" and objective_ppm is not None:
        reward = compute_share(variable.reward_max, objective_ppm)
    slash_ppm = {"missed": terms.missed_slash_ppm, "unset": terms.unset_slash_ppm}.get(outcome, 0)
    slashed = compute_share(terms.deposit, slash_ppm)
    fee = min(terms.report_fee, (variable.pool - reward) // len(right)) if right else 0
    moves = compute_moves(
        (sponsor, "escrow", holder, "free", reward),
        *((sponsor, "escrow", reporter, "free", fee) for reporter in right),
        (holder, "locked", COMMON, "burned", slashed),
        (holder, "locked", holder, "free", terms.deposit - slashed),
    )
    books.emit(
        TermEnded(
            variable=variable.id,
            round=variable.round,
            holder=holder,
            outcome=outcome,
            value=variable.value,
            objective_ppm=objective_ppm,
            reporters=right,
            reward=reward,
            slashed=slashed,
            moves=moves,
        )
    )
    begin_round(books, replace(variable, pool=variable.pool - reward - fee * len(right)))


def begin_round(books: Books, variable: Variable) -> None:
    """Sell the right to the next term, or close the variable after its last."""
    if variable.round < variable.terms.rounds:
        _sell_right(books, replace(variable, round=variable.round + 1))
        return
    del books.variables[variable.id]
    sponsor = variable.sponsor
    moves = compute_moves((sponsor, "escrow", sponsor, "free", variable.pool))
    books.emit(VariableClosed(variable=variable.id, value=variable.value, moves=moves))


def _sell_right(books: Books, variable: Variable) -> None:
    terms = variable.terms
    right = compute_right_id(variable.id, variable.round)
    auction_terms = AuctionTerms(
        kind="vickrey",
        direction="forward",
        lots=(Lot(terms.name, terms.reserve, "the right to set this variable for a term"),),
        bid_ms=terms.bid_ms,
        reveal_ms=terms.reveal_ms,
        cap=terms.cap,
    )
    _keep(
        books,
        replace(variable, stage="auction", deadline_ms=0, auction=right, holder=None, reward_max=0),
    )
    begin_auction(books, right, variable.sponsor, auction_terms)


def _keep(books: Books, variable: Variable) -> None:
    books.variables[variable.id] = variable
