"""Resolves the name of a capability (a kind of task that nodes offer), as a user typed it, to the
capability's id.

Names are not registered: two sellers may offer different capabilities under one name, by mistake or
on purpose. So a name means the capability that most sellers offer under it; for another one, give
the version or the id. Where only the buyer checks results, all offers of that name and version
compete, whatever their descriptions. The code calls sellers `agents`.

An offer also says how results are checked (`exact`: by running the task again). A seller must not
be able to escape checks by claiming a weaker method. So a built-in capability counts only if
offered as `exact`, and `native`, which runs buyers' functions, only with its usual tolerance. Where
sellers describe one id differently, the majority's description counts. A capability that enough
members can check is preferred to an unchecked one.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec import UNSET

from crdt.facts import OfferedCapability, Verification
from crdt.facts.tasks import TOLERANCE_ONE
from crdt.facts.votes import AnswerForm
from econode.runtime.function_call import ACCEPTED_CAPABILITY
from node.home.built_in import BUILT_IN, NATIVE
from node.home.capability import make_spec
from node.problem import Problem
from node.text.tolerances import encode_tolerance
from protocols.ledger.checking import WAYS
from protocols.ledger.state import EconomyState

_BUILT_IN_IDS = frozenset(make_spec(item).id for item in BUILT_IN.values())
_NATIVE_ID = make_spec(NATIVE).id
_NATIVE_VERSION = re.compile(r"3\.[0-9]+-\w+-[0-9]+")
"""The versions of the built-in `native`. An owner's own capability may be called `native`, too, but
has another version."""
OffersBySeller = Mapping[bytes, Sequence[OfferedCapability]]


@dataclass(frozen=True, slots=True)
class ChosenCapability:
    """The capability (a kind of task that nodes offer) that a user's name for it resolved to.

    `note` explains the choice if the name was ambiguous.
    """

    id: bytes
    verification: Verification
    note: str = ""
    form: AnswerForm | None = None
    """The form that answers must have, if the result is decided by a vote among sellers."""
    tolerance: float | None = None
    """The relative tolerance within which its results are compared, if it declares one."""
    takes_files: bool = False
    name: str = ""
    group: str = ""
    """`NAME@VERSION`, if all offers of that name and version compete, whatever their ids. That
    holds where only the buyer checks results, and has not named an id."""
    rivals: tuple[bytes, ...] = ()
    """The other ids in the `group`, the commonest first."""


@dataclass(frozen=True, slots=True)
class _Claim:
    """One description of a capability (a kind of task that nodes offer), with the nodes that offer
    it under exactly that description."""

    item: OfferedCapability
    agents: list[bytes]


def choose_capability(
    state: EconomyState,
    named: str,
    verification: Verification | None = None,
    buyer: bytes = b"",
    offers: OffersBySeller | None = None,
) -> ChosenCapability:
    """Find the capability that sellers now offer as `named`: NAME, NAME@VERSION or an id in hex.

    Only offers with the given `verification` count, if one is given. `buyer` does not count as a
    checker of its own tasks. `offers`, by seller, replace those of the ledger. Raises Problem if
    nobody offers the capability.
    """
    offers = dict(state.offers()) if offers is None else offers
    claims = [
        claim
        for claim in _list_claims(state, offers, buyer, named)
        if _matches(claim.item, named) and verification in (None, claim.item.verification)
    ]
    if not claims:
        raise _explain_absence(state, offers, named, verification)
    best = _choose_claim(state, claims, buyer)
    item = best.item
    group = name_group(item) if named != item.id.hex() else ""
    rivals = [x for x in claims if group and x is not best and name_group(x.item) == group]
    rivals.sort(key=lambda claim: _measure_support(state, claim.agents), reverse=True)
    note = ""
    if len(claims) > 1 + len(rivals):
        note = (
            f"{len(claims)} capabilities are called {named!r}; this is {item.name}@{item.version} "
            f"({item.verification}), id {item.id.hex()}, which {len(best.agents)} agents offer; "
            "name another by its id: `econode market prices --json`"
        )
    tolerance = None if item.tolerance is UNSET else item.tolerance / TOLERANCE_ONE
    form = item.answers or None
    ids = tuple(claim.item.id for claim in rivals)
    return ChosenCapability(
        item.id, item.verification, note, form, tolerance, bool(item.files), item.name, group, ids
    )


def name_group(item: OfferedCapability) -> str:
    """The `ChosenCapability.group` of an offer; empty if it competes only with offers of its id. A
    command with files declares its parameters, which another description need not share."""
    is_judged_by_buyer = WAYS[item.verification].is_unchecked and item.name != ACCEPTED_CAPABILITY
    return f"{item.name}@{item.version}" if is_judged_by_buyer and not item.files else ""


def list_names(state: EconomyState) -> dict[bytes, str]:
    """Map each offered capability's id to the name that most sellers give it. The id does not
    reveal the name."""
    seller_counts = Counter((item.id, item.name) for _, items in state.offers() for item in items)
    ascending = sorted((count, id_, name) for (id_, name), count in seller_counts.items())
    return {id_: name for _, id_, name in ascending}  # the last, most common name wins


def list_paused_offers(state: EconomyState) -> OffersBySeller:
    """The offers of the sellers that the committee has paused, which `state.offers` leaves out."""
    agents = state.books.agents.items()
    return {key: agent.capabilities for key, agent in agents if agent.paused and not agent.banned}


def explain_pause(
    state: EconomyState, query: str, verification: Verification | None = None
) -> Problem | None:
    """For a name that no active seller offers: the Problem if paused sellers do, or else None."""
    claims = _list_claims(state, list_paused_offers(state), query=query)
    if not any(
        _matches(x.item, query) and verification in (None, x.item.verification) for x in claims
    ):
        return None
    detail = f"every agent that offers {query!r} is paused, because its node missed a deadline"
    remedy = (
        "try again: a node that was only slow offers again by itself, and so does a restarted one"
    )
    return Problem("unknown-capability", detail, remedy=remedy, status=404)


def _matches(item: OfferedCapability, query: str) -> bool:
    return query in (item.name, f"{item.name}@{item.version}", item.id.hex())


def _measure_support(state: EconomyState, agents: list[bytes]) -> tuple[int, int]:
    """The number of these sellers whose bond is large enough for work, and the sum of their
    bonds."""
    bonds = [state.get_standing_bond(agent) for agent in agents]
    enough = [bond for bond in bonds if bond >= state.parameters.bond_min]
    return len(enough), sum(enough)


def _list_claims(
    state: EconomyState, offers: OffersBySeller, buyer: bytes = b"", query: str = ""
) -> list[_Claim]:
    """List one description for each offered capability id. If its sellers describe it differently,
    `_choose_claim` picks the description.
    """
    agents: dict[OfferedCapability, list[bytes]] = {}
    for agent, items in offers.items():
        for item in _drop_other_pythons(items, query):
            if _has_required_verification(item):
                agents.setdefault(item, []).append(agent)
    by_id: dict[bytes, list[_Claim]] = {}
    for item, keys in agents.items():
        by_id.setdefault(item.id, []).append(_Claim(item, keys))
    return [_choose_claim(state, claims, buyer) for claims in by_id.values()]


def _drop_other_pythons(
    items: Sequence[OfferedCapability], query: str
) -> Sequence[OfferedCapability]:
    """Drop all but the first version of `native` from one seller's offer, if the user named no
    version. The first is the Python that runs the seller's node."""
    if query not in (NATIVE.name, ACCEPTED_CAPABILITY):
        return items
    versions = [
        item for item in items if item.name == query and _NATIVE_VERSION.fullmatch(item.version)
    ]
    others = versions[1:]
    return [item for item in items if item not in others]


def _choose_claim(state: EconomyState, claims: list[_Claim], buyer: bytes) -> _Claim:
    """Choose the description that most sellers give. Descriptions without checks are passed over if
    enough of the committee's members offer one whose results they can check.
    """
    if len(claims) == 1:
        return claims[0]
    checked = [claim for claim in claims if not WAYS[claim.item.verification].is_unchecked]
    if len(checked) < len(claims) and any(_is_verifiable(state, claim, buyer) for claim in checked):
        claims = checked

    def sort_key(claim: _Claim) -> tuple[int, int, bool, bytes, str]:
        count, stake = _measure_support(state, claim.agents)
        return -count, -stake, claim not in checked, claim.item.id, claim.item.name

    return min(claims, key=sort_key)


def _is_verifiable(state: EconomyState, claim: _Claim, buyer: bytes) -> bool:
    members = [key for key in claim.agents if key != buyer and state.committee.is_member(key)]
    return WAYS[claim.item.verification].reruns and len(members) >= state.books.agreeing_min


def _has_required_verification(item: OfferedCapability) -> bool:
    if item.name in BUILT_IN or item.id in _BUILT_IN_IDS:
        return item.way == "exact"
    has_native_name = item.name == NATIVE.name and _NATIVE_VERSION.fullmatch(item.version)
    is_native = has_native_name or item.id == _NATIVE_ID
    return not is_native or item.tolerance == encode_tolerance(NATIVE.tolerance)


def _explain_absence(
    state: EconomyState, offers: OffersBySeller, query: str, verification: Verification | None
) -> Problem:
    if paused := explain_pause(state, query, verification):
        return paused
    names = sorted({claim.item.name for claim in _list_claims(state, offers)})
    detail = f"no agent offers {query!r}"
    if verification:
        detail += f" with verification {verification}"
    if query in BUILT_IN and query in list_names(state).values() and query not in names:
        detail = (
            f"no agent offers {query!r} with exact verification (other nodes run the task again),"
            " which this built-in kind of task always requires"
        )
    remedy = f"offered now: {', '.join(names) or 'nothing'}"
    return Problem("unknown-capability", detail, remedy=remedy, status=404)
