"""Shows a committee's parameters, votes on changes to them, and sets allowances.

An allowance is a recurring payment that the committee makes. A proposed change (an amendment) takes
effect once a quorum of members consents.
"""

import logging
from collections.abc import Iterator
from contextlib import suppress

from msgspec.structs import asdict, replace

from crdt.facts import COMMON
from crdt.facts.amendments import AllowanceSet, AllowanceTerms, Amendment, NewValue
from identity.keys import compute_peer_id, parse_peer_id
from node.extras.rules import schemas
from node.logger.lines import about
from node.machine.beat import await_beat
from node.place import Place
from node.problem import Problem, ambiguous, not_found
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason
from node.service_set import Sample
from node.services import once
from node.services.orders import explained, order, order_fact, require_rules
from protocols.extras.standing_consent import choose_consent
from protocols.ledger.amendment_model import compute_amendment_id, get_bounds
from protocols.ledger.members.amendments import (
    check_consent,
    is_in_force,
    list_amendable,
    list_pending_consents,
)
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.amendments import ConsentAmendment, SetAllowance

logger = logging.getLogger("econode.rules")

_SHORT_DIGITS = 12


class RulesService:
    """Reads and changes the parameters and allowances of one committee. Methods raise Problem."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._me = place.node.key.public
        self._decided: set[Amendment] = set()
        """The open proposals to which this node has already given or withdrawn its consent. The
        automatic consent in `run` skips them.
        """

    def show(self) -> schemas.Rules:
        books = self._place.chain.state.books
        now = books.parameters
        first = books.founding_parameters
        known = (x for pair, x in books.allowances.items() if self._me in pair or COMMON in pair)
        return schemas.Rules(
            tuple(
                schemas.RulesParameter(x, getattr(now, x), getattr(first, x), *get_bounds(first, x))
                for x in list_amendable(books)
            ),
            tuple(
                map(
                    self._describe,
                    dict.fromkeys(each.amendment for each in list_pending_consents(books)),
                )
            ),
            books.stake.get(COMMON, "treasury"),
            tuple(
                schemas.Allowance(
                    None if x.payer == COMMON else compute_peer_id(x.payer),
                    _describe_terms(x.terms),
                    x.due_ms,
                )
                for x in known
            ),
        )

    async def propose(self, change: schemas.RulesOrder) -> schemas.RulesProposal:
        amendable = list_amendable(self._place.chain.state.books)
        for name, value in change.values.items():
            if name not in amendable:
                detail = f"expected one of {', '.join(amendable)}, got {name!r}"
                raise explain_reason("fixed_parameter", detail)
            least, most = get_bounds(self._place.chain.state.books.founding_parameters, name)
            if not least <= value <= most:
                detail = f"expected {name} from {least} to {most}, got {value}"
                raise explain_reason("beyond_bounds", detail)
        values = tuple(NewValue(*pair) for pair in sorted(change.values.items()))
        completed = (self._complete(COMMON, each) for each in change.allowances)
        allowances = sorted(completed, key=lambda each: each.to)
        return await self._order(ConsentAmendment(Amendment(values, tuple(allowances)), True))

    async def consent(self, prefix: str, consents: bool) -> schemas.RulesProposal:
        """Give or withdraw consent to the proposal whose id begins with `prefix`.

        The prefix must be long: a proposer can craft a proposal whose id shares a few digits with
        another's.
        """
        if len(prefix) < _SHORT_DIGITS:
            detail = f"expected at least {_SHORT_DIGITS} digits of the id, got {len(prefix)}"
            raise Problem("invalid-request", detail, remedy="see `econode rules show`")
        opened = list_pending_consents(self._place.chain.state.books)
        found = {each.amendment for each in opened if each.id.hex().startswith(prefix)}
        if len(found) > 1:
            raise ambiguous("proposals", prefix)
        if not found:
            remedy = "it may be in force already, or have lapsed: see `econode rules show`"
            raise not_found("proposal", prefix, remedy)
        return await self._order(ConsentAmendment(found.pop(), consents))

    async def allow(self, wanted: schemas.AllowanceChange) -> Executed:
        require_rules(self._place, SINCE.allowances, "there are allowances")
        body = SetAllowance(self._complete(self._me, wanted))
        if body.terms.to == self._me:
            detail = "an allowance goes to another account, and this is your own"
            raise Problem(
                "invalid-request", detail, where="to", remedy="give the receiver's PeerId"
            )
        return await order_fact(self._place, body, lambda fact: isinstance(fact, AllowanceSet))

    def _complete(self, payer: bytes, wanted: schemas.AllowanceChange) -> AllowanceTerms:
        """Fill in omitted terms from the existing allowance, or else from the defaults."""
        known = self._place.chain.state.books.allowances.get((payer, parse_peer_id(wanted.to)))
        former = _describe_terms(known.terms) if known else schemas.AllowanceOrder(wanted.to, 0)
        given = {name: value for name, value in asdict(wanted).items() if value is not None}
        return _read_terms(replace(former, **given))

    async def run(self) -> None:
        """Until cancelled, consent to the proposals that `[rules]` in config.toml allows."""
        place = self._place
        limits = self._place.node.config.rules
        while limits.consent or limits.allowances_a_day_max:
            await await_beat(1.0)
            books = place.chain.state.books
            self._decided &= {each.amendment for each in books.amending}
            policy = limits.consent, limits.allowances_a_day_max, self._decided
            body = choose_consent(books, self._me, place.estimate_agreed_ms(), *policy)
            if body is not None and not place.seat.catch_up.is_behind():
                with suppress(Problem):  # others have completed the quorum meanwhile
                    done = await self._order(body)
                    said = "consented to proposal %s, by [rules] in config.toml"
                    logger.info(said, done.id[:_SHORT_DIGITS], extra=about("standing_consent"))

    async def _order(self, body: ConsentAmendment) -> schemas.RulesProposal:
        place = self._place
        require_rules(place, SINCE.rules_by_vote, "members can change parameters")
        if not once.is_repeated():
            with explained():
                check_consent(place.chain.state.books, self._me, body)
        self._decided.add(body.amendment)
        await order(place, body)
        return self._describe(body.amendment)

    def _describe(self, amendment: Amendment) -> schemas.RulesProposal:
        books = self._place.chain.state.books
        id_ = compute_amendment_id(amendment)
        values = {each.name: each.value for each in amendment.values}
        return schemas.RulesProposal(
            id_.hex(),
            schemas.RulesChange(values, tuple(map(_describe_terms, amendment.allowances))),
            tuple(
                compute_peer_id(each.member)
                for each in list_pending_consents(books)
                if each.id == id_
            ),
            books.committee.q,
            is_in_force(books, amendment),
        )

    def list_samples(self) -> Iterator[Sample]:
        count = len({each.id for each in list_pending_consents(self._place.chain.state.books)})
        yield "econode_rule_proposals", (self._place.name,), count


def _read_terms(wanted: schemas.AllowanceOrder) -> AllowanceTerms:
    return AllowanceTerms(**{**asdict(wanted), "to": parse_peer_id(wanted.to)})


def _describe_terms(terms: AllowanceTerms) -> schemas.AllowanceOrder:
    return schemas.AllowanceOrder(**{**asdict(terms), "to": compute_peer_id(terms.to)})
