"""Implements the HTTP API for variables: shared settings that the winner of an auction may set for
a period, after which committee members rate the outcome."""

import trio

from crdt.facts import VariableClosed, VariableOpened, decode_fact
from crdt.facts.market import VariableTerms
from econode.text.quantities import Unclear, read_whole
from identity.keys import compute_peer_id
from node.extras.market import schemas
from node.extras.market.reporter import VariableReporter
from node.extras.market.service import PREFIX_MIN
from node.ledger.rows import FactRow
from node.place import Place
from node.problem import Problem, not_found
from node.schemas.facts import describe_fact
from node.schemas.refusals import explain_reason
from node.services.fact_pages import read_fact_page
from node.services.orders import explained, order
from protocols.ledger import market_model as model
from protocols.ledger.auctions.variables import check_terms
from protocols.ledger.operations.variables import CommitReport, OpenVariable, SetVariable


class VariableService:
    """Creates, sets and looks up variables (shared settings whose control is auctioned) in one
    committee, on behalf of the HTTP API.

    NodeService's conventions apply. `variable` is a name or an id prefix; methods that take one
    raise the problems `not-found` and `ambiguous`. Methods that change something add the reasons in
    docs/spec/protocol-operations.md with `-` for `_`.
    """

    def __init__(self, place: Place, reporter: VariableReporter) -> None:
        self._place = place
        self._node = place.node
        self._reporter = reporter
        self._me = place.node.key.public

    # --- reading --------------------------------------------------------------------------------

    async def list(self) -> schemas.Variables:
        await trio.lowlevel.checkpoint()
        found = map(_summarize, self._place.chain.state.variables())
        return schemas.Variables(variables=tuple(found))

    async def show(self, variable: str) -> schemas.Variable:
        opened, under_way = await self._find(variable)
        if under_way is not None:
            return schemas.Variable(
                summary=_summarize(under_way),
                terms=under_way.terms,
                reward_max=under_way.reward_max,
                changes=under_way.changes,
                reported=tuple(compute_peer_id(each.member) for each in under_way.reports),
            )
        assert opened is not None
        return schemas.Variable(
            summary=await self._summarize_closed(opened),
            terms=opened.terms,
            reward_max=0,
            changes=0,
            reported=(),
        )

    async def history(
        self, variable: str, limit: int = schemas.HISTORY_MAX, cursor: str | None = None
    ) -> schemas.VariableHistory:
        opened, under_way = await self._find(variable)
        terms = opened.terms if under_way is None and opened else None
        id_ = opened.variable if under_way is None and opened else b""
        if under_way is not None:
            terms = under_way.terms
            id_ = under_way.id
        assert terms is not None
        rows, following = await read_fact_page(self._place, limit, cursor, about=id_)
        events = tuple(map(_describe_event, rows))
        return schemas.VariableHistory(id=id_.hex(), name=terms.name, events=events, next=following)

    # --- changing -------------------------------------------------------------------------------

    async def open(self, terms: VariableTerms) -> schemas.VariableDone:
        self._check_opening(terms)
        ordered = await order(self._place, OpenVariable(terms))
        nonce = ordered.request.operation.nonce
        place = self._place
        id_ = model.compute_variable_id(self._node.network, place.id, self._me, nonce)
        return schemas.VariableDone(
            id=id_.hex(),
            name=terms.name,
            said="opened",
            round=1,
            value=render_value(terms, terms.initial),
            position=ordered.position,
            auction=model.compute_right_id(id_, 1).hex(),
        )

    async def set(self, variable: str, value: str) -> schemas.VariableDone:
        found = await self._get_open(variable)
        if found.stage != "term" or found.holder != self._me:
            raise explain_reason("not_the_holder")
        if found.changes >= found.terms.changes_max:
            raise explain_reason("too_many_changes")
        number = parse_value(found.terms, value)
        ordered = await order(self._place, SetVariable(found.id, found.round, number))
        shown = render_value(found.terms, number)
        return _describe_done(ordered.position, found.id, found.terms, "set", found.round, shown)

    async def report(self, variable: str, objective_ppm: int) -> schemas.VariableDone:
        """Submit the hash of this member's rating of the account that controlled the variable. The
        node reveals the rating later by itself.

        Problems: not-asked, too-early, too-late, another-report (a different rating is already
        committed), already-reported.
        """
        found = await self._get_open(variable)
        reporter = self._reporter
        mine = next((each for each in found.reports if each.member == self._me), None)
        if mine is not None and mine.commitment != reporter.compute_seal(found, objective_ppm):
            raise Problem(
                "another-report",
                "this node has already submitted another rating for this period of the variable (a"
                " shared setting), and a rating cannot be changed",
                remedy="nothing is left to do: the node reveals the first rating",
                status=409,
            )
        if found.stage not in ("report", "report_reveal"):
            raise explain_reason("too_early")
        if mine is None:
            if found.stage == "report_reveal":
                raise explain_reason("too_late")
            if not self._place.committee.is_member(self._me) or found.holder == self._me:
                raise explain_reason("not_asked")
        await reporter.keep(found, objective_ppm)
        position = self._place.chain.get_position()
        said = "sealed"
        if mine is None:
            seal = reporter.compute_seal(found, objective_ppm)
            sealed = await order(self._place, CommitReport(found.id, found.round, seal))
            position = sealed.position
        elif mine.objective_ppm is not None:
            said = "reported"
        return _describe_done(
            position, found.id, found.terms, said, found.round, str(objective_ppm)
        )

    # --- helpers --------------------------------------------------------------------------------

    def _check_opening(self, terms: VariableTerms) -> None:
        """Raise Problem for terms that the committee would refuse, to save the operation's fee."""
        state = self._place.chain.state
        with explained():
            check_terms(state.parameters, terms)
        if any(other.terms.name == terms.name for other in state.variables()):
            raise explain_reason("name_taken")
        if state.stake.get(self._me, "free") < terms.pool + state.parameters.operation_fee:
            raise explain_reason(
                "insufficient_credits",
                f"the pool needs {terms.pool} credits (the rewards for tuning the shared setting),"
                " and this account has too few spendable credits for that and the fee",
            )

    async def _get_open(self, named: str) -> model.Variable:
        _, under_way = await self._find(named)
        if under_way is None:
            raise Problem(
                "variable-closed",
                f"variable {named!r} is closed: the last period of this shared setting has ended,"
                " so it can no longer be set or rated",
                status=409,
            )
        return under_way

    async def _find(self, named: str) -> tuple[VariableOpened | None, model.Variable | None]:
        """Find a variable by name or id prefix. Raises Problem.

        Returns (None, variable) for an open variable. For a closed one it returns (the ledger event
        that opened it, None); if several closed ones had the name, the newest is taken.
        """
        await trio.lowlevel.checkpoint()
        known = {each.id: each for each in self._place.chain.state.variables()}
        names = {id_: each.terms.name for id_, each in known.items()}
        id_ = _choose(names, named)
        if id_ is not None:
            return None, known[id_]
        await self._node.ledger.flush()  # the ledger may lag behind the state
        rows = await self._node.ledger.read_facts(
            self._place.id, count_max=schemas.HISTORY_MAX, kind="variable_opened", newest_first=True
        )
        opened = [fact for row in rows if isinstance(fact := decode_fact(row.data), VariableOpened)]
        by_name = [fact for fact in opened if fact.terms.name == named]
        if by_name:
            return by_name[0], None
        id_ = _choose({fact.variable: "" for fact in opened}, named)
        for fact in opened:
            if fact.variable == id_:
                return fact, None
        raise not_found("variable", named, "`econode variable list` shows all variables")

    async def _summarize_closed(self, opened: VariableOpened) -> schemas.VariableSummary:
        rows = await self._node.ledger.read_facts(
            self._place.id,
            count_max=1,
            kind="variable_closed",
            task=opened.variable,
            newest_first=True,
        )
        closed = [fact for row in rows if isinstance(fact := decode_fact(row.data), VariableClosed)]
        if not closed:
            raise Problem(
                "not-held",
                f"variable {opened.terms.name!r} (a shared setting) was closed while this node was"
                " offline, so this node does not know its final value",
                remedy="ask a node that holds the whole log for its last value",
                status=409,
            )
        return schemas.VariableSummary(
            id=opened.variable.hex(),
            name=opened.terms.name,
            state="closed",
            value=render_value(opened.terms, closed[0].value),
            round=opened.terms.rounds,
            rounds=opened.terms.rounds,
            sponsor=compute_peer_id(opened.sponsor),
            holder=None,
            pool=0,
            auction=None,
            deadline_ms=None,
        )


def render_value(terms: VariableTerms, value: int) -> str:
    """Format a variable's value for display: the name of the choice, or else the number."""
    return terms.choices[value] if terms.choices else str(value)


def parse_value(terms: VariableTerms, text: str) -> int:
    """Parse a choice's name or a number. Raises Problem if the variable does not allow it."""
    if terms.choices:
        if text in terms.choices:
            return terms.choices.index(text)
        wanted = f"one of {', '.join(terms.choices)}"
    else:
        wanted = f"from {terms.low} to {terms.high} in steps of {terms.step}"
        try:
            value = read_whole(text, terms.low, terms.high)
        except Unclear as error:
            raise Problem(
                "value-out-of-bounds", f"{error}; the value of {terms.name} must be {wanted}"
            ) from None
        if not (value - terms.low) % terms.step:
            return value
    raise Problem(
        "value-out-of-bounds",
        f"{text!r} is not a valid value of the shared setting {terms.name}, which must be {wanted}",
    )


def _choose(names: dict[bytes, str], named: str) -> bytes | None:
    """The id whose name is `named`, or that begins with it. Raises Problem if several match."""
    found = [id_ for id_, name in names.items() if name == named]
    if not found and len(named) >= PREFIX_MIN:
        found = [id_ for id_ in names if id_.hex().startswith(named.lower())]
    if len(found) > 1:
        raise Problem(
            "ambiguous",
            f"the ids of several variables (shared settings) begin with {named}",
            remedy="give more characters",
        )
    return found[0] if found else None


def _describe_done(
    position: int, id_: bytes, terms: VariableTerms, said: str, round_: int, value: str
) -> schemas.VariableDone:
    return schemas.VariableDone(
        id=id_.hex(),
        name=terms.name,
        said=said,  # type: ignore[arg-type]
        round=round_,
        value=value,
        position=position,
    )


def _describe_event(row: FactRow) -> schemas.VariableEvent:
    return schemas.VariableEvent(
        position=row.position, time_ms=row.time_ms, fact=describe_fact(decode_fact(row.data))
    )


def _summarize(variable: model.Variable) -> schemas.VariableSummary:
    in_auction = variable.stage == "auction"
    return schemas.VariableSummary(
        id=variable.id.hex(),
        name=variable.terms.name,
        state=variable.stage,
        value=render_value(variable.terms, variable.value),
        round=variable.round,
        rounds=variable.terms.rounds,
        sponsor=compute_peer_id(variable.sponsor),
        holder=None if variable.holder is None else compute_peer_id(variable.holder),
        pool=variable.pool,
        auction=variable.auction.hex() if in_auction else None,
        deadline_ms=None if in_auction else variable.deadline_ms,
    )
