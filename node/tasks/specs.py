"""Converts a user's request for tasks into the task specifications that the node signs and submits
to the committee.

A specification names the capability (the type of task), the input's digest, the budget, the
deadline and further terms. Terms that the request omits are chosen from the sellers' prices (the
`SellerSupply`). A request that the committee would refuse is rejected here where possible, since a
refusal costs a fee.
"""

import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import msgspec
import trio

from crdt.facts import TaskTerms, Verification
from crdt.facts.votes import SEATS_MIN, VoteTerms
from econode.formats.pack_format import InvalidPack, compute_item_bytes, decode_items
from identity.keys import compute_peer_id
from identity.sealing import LABEL, is_sealed
from node.agents.fit import check_fit
from node.agents.supply import gather_supply, quote_task
from node.ledger.crossings.schemas import FundingRequest
from node.place import Place
from node.problem import Problem, not_found
from node.schemas.refusals import explain_reason
from node.schemas.task_options import TaskOptions
from node.schemas.tasks import TaskBatch, TaskRequest
from node.services.avoided import exclude_avoided
from node.services.orders import require_rules
from node.services.readers import Readers
from node.tasks.agreements import TaskAgreements
from node.tasks.capability_names import ChosenCapability, choose_capability
from node.tasks.files.service import add_files_to_terms, truncate_to_file_limit
from node.tasks.forecasts.outvoted import OutvotedSellers
from node.tasks.forecasts.service import Forecasts
from node.tasks.jobs.service import Jobs
from node.tasks.pauses import Pauses
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.operation import TaskSpec
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_rules.packs import is_packable
from protocols.tasks import meters
from protocols.tasks.quotes import RequestedTerms, SellerSupply, quote_pack
from protocols.tasks.task_plan import list_capable_sellers

RIVALS_MAX = 64
_RIVALS_WAIT_SECONDS = 0.25
"""The wait for the price lists of all rival ids together. A seller may never publish one."""
"""The most further ids of one name and version whose sellers compete for a task."""


class Offering(NamedTuple):
    """The sellers of one capability id that a task could go to, and its terms so far."""

    chosen: ChosenCapability
    supply: SellerSupply
    terms: TaskTerms


Narrow = Callable[[TaskRequest, list[Offering]], tuple[Offering, TaskBatch]]
"""Chooses a task's sellers among the competing offerings, and adapts the request to them."""


async def make_specs(
    place: Place,
    wanted: TaskBatch | FundingRequest,
    has_budget: bool = False,
    narrow: Narrow | None = None,
) -> list[TaskSpec]:
    """Build the task specifications for the committee of `place`, choosing the terms that the
    request omits. A budget stands for a yes to any price: that of the tasks, of their job, or of
    a caller that `has_budget`. Without `narrow`, all sellers of the commonest id may bid.

    Raises Problem for an unknown capability or input, too-dear, and those of `check_fit`.
    """
    if isinstance(wanted, TaskBatch) and wanted.run:
        has_budget |= place.services[Jobs].get_run(wanted.run).record.order.budget is not None
    await place.services[Readers].catch_up()
    offerings = {}
    for name in dict.fromkeys(task.capability for task in wanted.tasks):
        chosen = choose_for(place, name, wanted.options.get_verification())
        gather = partial(_gather_offering, place, wanted, has_budget)
        offerings[name] = await gather_rivals(chosen, gather) if narrow else [await gather(chosen)]
    is_paced = isinstance(wanted, TaskBatch) and wanted.paced and not wanted.options.pool
    specs: list[TaskSpec] = []
    for task in wanted.tasks:
        try:
            if not place.node.blobs.store.store.has(bytes.fromhex(task.input)):
                raise not_found("blob", task.input, "upload the input first (PUT /v1/blobs)")
            rivals = offerings[task.capability]
            offering, request = narrow(task, rivals) if narrow else (rivals[0], wanted)
            specs.append(await _make_spec(place, task, request, offering))
        except Problem as problem:
            if not (specs and is_paced and problem.type == "too-dear"):
                raise
            break  # the next request begins with this task, and gets the error
    return truncate_to_file_limit(specs, is_paced)


async def gather_rivals(
    chosen: ChosenCapability,
    gather: Callable[[ChosenCapability, float | None], Awaitable[Offering]],
) -> list[Offering]:
    """The offerings of all ids that compete under the chosen name. Raises the first one's Problem
    if none of them can take the task."""
    offerings, problems = [], []
    deadline = None
    for id_ in (chosen.id, *chosen.rivals[:RIVALS_MAX]):
        others = tuple(other for other in (chosen.id, *chosen.rivals) if other != id_)
        try:
            rival = dataclasses.replace(chosen, id=id_, rivals=others)
            offerings.append(await gather(rival, deadline))
        except Problem as problem:
            problems.append(problem)
        deadline = deadline or trio.current_time() + _RIVALS_WAIT_SECONDS
    if problems and not any(offering.supply.sellers for offering in offerings):
        raise problems[0]
    return offerings


async def _gather_offering(
    place: Place,
    wanted: TaskBatch | FundingRequest,
    has_budget: bool,
    chosen: ChosenCapability,
    deadline: float | None = None,
) -> Offering:
    agreements = place.services[TaskAgreements]
    terms = make_checked_terms(place, chosen, wanted.options)
    gather = partial(
        gather_supply, place, chosen.id, chosen.verification, only_to_quote=True, deadline=deadline
    )
    supply = await gather(terms)
    check_fit(place, chosen.id, terms)
    if wanted.budget is None and not has_budget:
        narrower = agreements.exclude_dear(chosen, terms, supply)
        terms, supply = narrower, supply if narrower is terms else await gather(narrower)
    agreements.note_order(chosen, supply)
    return Offering(chosen, supply, terms)


def add_run_time(place: Place, offering: Offering, item_bytes: int, run_us: int) -> TaskTerms:
    """The offering's terms with the run time that its prices by time need."""
    chosen, supply, terms = offering
    terms = place.services[Forecasts].add_run_time(terms, supply, chosen.id, item_bytes, run_us)
    return meters.add_default_run_time(place.chain.state, supply, terms)


async def _make_spec(
    place: Place, task: TaskRequest, request: TaskBatch | FundingRequest, offering: Offering
) -> TaskSpec:
    chosen, supply, terms = offering
    digest = bytes.fromhex(task.input)
    size = place.node.blobs.store.store.size(digest)
    if await is_sealed_here(place, digest):
        require_rules(place, SINCE.sealed_inputs, "inputs can be encrypted")
        terms = msgspec.structs.replace(terms, sealed=True)
        _check_verification_terms(terms)
    item_bytes = compute_item_bytes(size, task.items or 1)
    terms = add_run_time(place, offering._replace(terms=terms), item_bytes, task.run_us or 0)
    quote_request = RequestedTerms(
        item_bytes, terms, request.budget, request.duration_ms, request.options.mechanism
    )
    quote = quote_task(place, supply, quote_request, is_own=isinstance(request, TaskBatch))
    if task.items:
        await _check_pack(place, digest, task.items, terms)
        quote = quote_pack(place.chain.state, supply, quote_request, quote, task.items)
    terms = meters.add_meter(place.chain.state, supply, quote_request, quote.terms)
    terms = await add_files_to_terms(place, digest, task.items or None, terms)
    return TaskSpec(chosen.id, digest, size, quote.budget, quote.duration_ms, terms)


async def _check_pack(place: Place, digest: bytes, items: int, terms: TaskTerms) -> None:
    """Check a pack (a task with many inputs) before it is submitted. Raises Problem for a pack that
    would waste credits: the committee charges a fee for refusing a task, and a seller is paid for
    rejecting a malformed pack.
    """
    require_rules(place, SINCE.packs, "a task may hold many inputs")
    if not is_packable(terms):
        raise explain_reason("terms_not_for_packs")
    try:
        decode_items(await place.node.blobs.store.get(digest), items)
    except InvalidPack as error:
        raise Problem(
            "invalid-pack",
            f"the input is not a pack of {items} inputs: {error}",
            where=digest.hex(),
            remedy="make it with econode.formats.pack_format.encode_items, or leave out `items`",
        ) from None


def make_checked_terms(place: Place, chosen: ChosenCapability, options: TaskOptions) -> TaskTerms:
    """Convert the request's `options` into task terms, and check them. Raises Problem."""
    if options.check_fee is not None:
        require_rules(place, SINCE.check_fees, "a task may name its check fee")
    options = _add_tolerance(options, chosen)
    if options.tolerance is not None:
        require_rules(place, SINCE.tolerances, "a task may have a tolerance")
        if not WAYS[chosen.verification].reruns and chosen.tolerance is None:
            raise explain_reason("terms_not_for_tolerance")
    elif options.checks == "spot":
        require_rules(place, SINCE.spot_checks, "a task may ask for spot checks")
    _check_verification_terms(options.make_terms(chosen.verification))
    terms = options.make_terms(chosen.verification, make_votes(place, chosen, options))
    terms = exclude_avoided(place, chosen.id, terms)
    terms = place.services[TaskAgreements].exclude_unlisted(chosen.id, terms, chosen.name)
    return place.services[OutvotedSellers].exclude_from_terms(place, chosen.id, terms)


def _check_verification_terms(terms: TaskTerms) -> None:
    try:
        read_checking(terms).check_terms(terms)
    except OperationRefused as refused:
        raise explain_reason(refused.reason) from None


def _add_tolerance(options: TaskOptions, chosen: ChosenCapability) -> TaskOptions:
    """Return the options with the capability's declared tolerance filled in, unless they name their
    own. Sellers of a capability that declares a tolerance take only tasks that have one.
    """
    if options.tolerance is not None:
        return options
    return msgspec.structs.replace(options, tolerance=chosen.tolerance)


async def is_sealed_here(place: Place, digest: bytes) -> bool:
    """Whether this node encrypted the input, and so can give its key to sellers and checkers."""
    blobs = place.node.blobs.store
    size = min(len(LABEL), blobs.store.size(digest))
    if not is_sealed(await blobs.read(digest, 0, size)):
        return False
    return place.node.seals.open_own(await blobs.get(digest)) is not None


def choose_for(place: Place, name: str, verification: Verification | None) -> ChosenCapability:
    """The capability that a name means for this node as the buyer. Raises Problem.

    If no active seller offers it, those count that were paused a moment ago: the committee queues a
    task until one of them is back.
    """
    choose = partial(
        choose_capability, place.chain.state, name, verification, place.node.key.public
    )
    try:
        return choose()
    except Problem:
        with suppress(Problem):
            return choose(place.services[Pauses].list_expected_back())
        raise


def make_votes(place: Place, chosen: ChosenCapability, options: TaskOptions) -> VoteTerms | None:
    """The terms for voting on this capability's answers; None if it has no votes. Raises
    Problem."""
    if chosen.form is None:
        if options.voters:
            raise explain_reason("terms_only_for_votes")
        return None
    terms = options.make_terms(chosen.verification)
    voters = list_capable_sellers(place.chain.state, chosen.id, place.node.key.public, terms)
    return options.make_votes(chosen.form, len(voters), _resolve_invited_voters(options, voters))


def _resolve_invited_voters(options: TaskOptions, able: list[bytes]) -> tuple[bytes, ...]:
    """The public keys of the voters that the buyer has invited; `able` lists the nodes that can
    vote. Raises Problem for an invitation that the committee would refuse, since its refusal costs
    a fee.
    """
    keys = {compute_peer_id(key): key for key in able}
    for name in options.voters:
        if name not in keys:
            refusal = explain_reason("invited_cannot_vote")
            raise Problem(
                refusal.type,
                refusal.detail,
                where=repr(name[:64]),
                remedy=refusal.remedy,
                status=refusal.status,
            )
    invited = tuple(sorted({keys[name] for name in options.voters}))
    if invited and len(invited) < (options.votes_max or options.votes or SEATS_MIN):
        raise explain_reason("too_few_invited")
    return invited


def list_budget_notes(batch: TaskBatch, specs: Sequence[TaskSpec]) -> tuple[str, ...]:
    """A note for the buyer if the node lowered the requested budget."""
    budget = max(spec.budget // (spec.terms.items or 1) for spec in specs)
    if batch.budget is None or budget >= batch.budget:
        return ()
    note = (
        f"the budget is {budget}, which covers the agents' prices; {batch.budget} is more than this"
        " account, or the agents with their deposits, can reserve"
    )
    return (note,)


def list_notes(place: Place, wanted: TaskBatch) -> tuple[str, ...]:
    """Notes for the buyer about which capabilities were chosen for ambiguous names."""
    names = sorted({task.capability for task in wanted.tasks})
    verification = wanted.options.get_verification()
    notes = (choose_for(place, name, verification).note for name in names)
    return tuple(note for note in notes if note)
