"""Implements the API for transfers of credits between committees. It reads the state of both the
sending and the receiving committee."""

from contextlib import aclosing

from crdt import facts
from crdt.facts import Exported, decode_fact
from identity.keys import compute_peer_id, parse_peer_id
from node.ledger.crossings.border_opener import reopen
from node.ledger.crossings.border_state import find_obstacle
from node.ledger.crossings.carrier import count_waiting, list_exports, read_exports
from node.ledger.crossings.funding import Funder, compute_amount
from node.ledger.crossings.schemas import (
    CROSSINGS_MAX,
    FUNDINGS_MAX,
    Border,
    Crossing,
    CrossingRequest,
    Crossings,
    CrossingState,
    Funding,
    FundingRequest,
    Fundings,
    Reopened,
    ReopenRequest,
)
from node.ledger.funding_notes import ENDED, FundingNote, decode
from node.place import Place
from node.problem import Problem, ambiguous, not_found
from node.services import once
from node.services.orders import finish
from node.tasks.pacing import count_token_spare
from node.tasks.specs import make_specs
from protocols.ledger.operations.operation import Export
from protocols.tasks import meters


class CrossingService:
    """Sends credits from one committee to others, and reports the progress of these transfers.

    Methods may raise `Problem`, and may be cancelled; the conventions of `NodeService` apply.
    """

    def __init__(self, place: Place, funder: Funder) -> None:
        self._place = place
        self._funder = funder

    async def export(self, wanted: CrossingRequest) -> Crossing:
        """Send credits to another committee, and return once they have left this one.

        Nodes deliver the transfer on their own; this one does so after a restart too. Problems:
        not-found, no-border, frozen, insufficient-credits.
        """
        place = self._place
        target = find_neighbour(self._place, wanted.to_committee)
        _check_bridge_open(place, target)
        body = Export(target.id, parse_peer_id(wanted.to), wanted.amount)
        executed = await finish(place, await once.submit(place, body))
        await place.flush()  # the next request may read the transfer from the ledger
        digest = executed.request.digest
        exports = (
            fact
            for fact in executed.facts
            if isinstance(fact, Exported) and fact.operation == digest
        )
        return await self._describe(next(exports), executed.position)

    async def show(self, operation: str) -> Crossing:
        """Describe the outgoing transfer whose operation has the id `operation`. Problem:
        not-found.
        """
        async with aclosing(read_exports(self._place)) as exports:
            async for position, fact in exports:
                if fact.operation.hex() == operation:
                    return await self._describe(fact, position)
        raise not_found(
            "transfer",
            operation,
            "`econode stake show` lists the transfers between committees that are in progress",
        )

    async def list(self) -> Crossings:
        place = self._place
        pending = []
        for border in place.chain.state.borders():
            other = place.node.places.get(border.committee)
            if other is None:
                continue
            for source, target in ((place, other), (other, place)):
                if count_waiting(source, target):
                    incoming = target.chain.state.get_border(source.id)
                    first = 1 if incoming is None else incoming.imported + 1
                    source_service = CrossingService(source, self._funder)
                    for position, fact in await list_exports(source, target, first):
                        pending.append(await source_service._describe(fact, position))
        return Crossings(borders=tuple(list_borders(place)), crossings=tuple(pending))

    async def reopen(self, wanted: ReopenRequest) -> Reopened:
        """Attest a neighbouring committee's members, to reopen the stale bridge to it.

        The members come from this node's copy of the neighbour's log. Problems: no-border,
        not-followed, nothing-new, not-a-member, not-current.
        """
        return await reopen(self._place, find_neighbour(self._place, wanted.neighbour))

    # --- tasks paid from another committee ------------------------------------------------------

    async def fund_tasks(self, wanted: FundingRequest) -> Funding:
        """Submit tasks to this committee, and pay for them with credits from another committee.

        Returns once the request is stored; this node then carries it out, even after a restart.
        Problems: those of `submit_tasks` and `export`, and too-many-fundings.
        """
        earlier_id = once.take_begun()
        if earlier_id is not None:
            for funding in (await self.fundings()).fundings:
                if funding.id == earlier_id.hex():
                    return funding
        target = self._place
        source = find_neighbour(self._place, wanted.funded_by)
        if wanted.options.pool:
            raise Problem(
                "invalid-option",
                "a bonus pool (extra credits for the best results) cannot be paid from another"
                " committee's ledger",
                remedy="submit without the pool, or pay from the committee that runs the tasks",
            )
        specs = await make_specs(target, wanted)
        _check_bridge_open(source, target)
        _check_bridge_open(target, source)
        free = source.chain.state.stake.get(source.node.key.public, "free")
        me = source.node.key.public
        spare = meters.count_spare_credits(source.chain.state, me)
        specs = meters.add_reserves(target.chain.state, me, specs, spare, count_token_spare())
        amount = compute_amount(target, specs) + source.chain.state.parameters.operation_fee
        if amount > free:
            raise Problem(
                "insufficient-credits",
                f"{amount} credits are needed in {source.name}, the committee that the tasks are"
                f" paid from, and only {free} are free in this node's account there",
                remedy="check the balance with `econode stake show`; unspent credits are returned",
                status=409,
            )
        return _describe_funding(target, await self._funder.begin(source, target, specs))

    async def funding(self, prefix: str) -> Funding:
        """Find the funding whose id, or a task's id, begins with `prefix`.

        Problems: not-found, ambiguous.
        """
        matches = [
            funding
            for funding in (await self.fundings()).fundings
            if any(id_.startswith(prefix) for id_ in (funding.id, *funding.tasks))
        ]
        if not matches:
            raise not_found("funding", prefix, "`econode task list` shows the tasks")
        if len(matches) > 1:
            raise ambiguous("fundings", prefix)
        return matches[0]

    async def fundings(self) -> Fundings:
        await self._place.node.ledger.flush()
        records = await self._place.node.ledger.read_fundings(
            only_open=False, count_max=FUNDINGS_MAX
        )
        for_this_committee = [
            record for record in map(decode, records) if record.target == self._place.id
        ]
        return Fundings(
            fundings=tuple(_describe_funding(self._place, record) for record in for_this_committee)
        )

    async def _describe(self, fact: Exported, position: int) -> Crossing:
        place = self._place
        target = place.node.places.get(fact.committee)
        state: CrossingState = "exported"
        if place.seat.core.heads.certified >= position:
            state = "certified"
        imported_position = None
        if target is not None:
            border = target.chain.state.get_border(place.id)
            if border is not None and border.imported >= fact.number:
                state = "imported"
                imported_position = await _find_arrival(target, fact)
        return Crossing(
            operation=fact.operation.hex(),
            number=fact.number,
            source=place.name,
            target=name_neighbour(place, fact.committee),
            account=compute_peer_id(fact.account),
            to=compute_peer_id(fact.to),
            amount=fact.amount,
            state=state,
            exported_position=position,
            imported_position=imported_position,
        )


def _check_bridge_open(source: Place, target: Place) -> None:
    """Raise Problem if credits that leave `source` now would not arrive in `target`."""
    obstacle = find_obstacle(source, target)
    if obstacle is not None:
        raise obstacle


def _describe_funding(target: Place, record: FundingNote) -> Funding:
    return Funding(
        id=record.id.hex(),
        source=name_neighbour(target, record.source),
        target=target.name,
        stage=record.stage,
        amount=record.amount,
        created_ms=record.created_ms,
        tasks=tuple(task.hex() for task in record.opened),
        exported_position=record.exported_position or None,
        opened_position=record.opened_position or None,
        returned=record.returned if record.stage in ("homeward", *ENDED) else None,
        returned_position=record.returned_position or None,
        reason=record.reason,
        capability=record.tasks[0].capability.hex(),
    )


async def _find_arrival(target: Place, sent: Exported) -> int | None:
    """The log position at which a transfer arrived; None unless it is among the newest imports."""
    await target.flush()
    await target.node.ledger.flush()
    rows = await target.node.ledger.read_facts(
        target.id, count_max=CROSSINGS_MAX, kind="imported", newest_first=True
    )
    for row in rows:
        fact = decode_fact(row.data)
        if isinstance(fact, facts.Imported) and fact.operation == sent.operation:
            return row.position
    return None


def list_borders(place: Place) -> list[Border]:
    """Describe the committee's bridge to each neighbour (its parent and child committees)."""
    state = place.chain.state
    return [
        Border(
            committee=name_neighbour(place, border.committee),
            id=border.committee.hex(),
            sent=border.exported,
            arrived=border.imported,
            epoch=border.epochs[-1].epoch,
            known_ms=border.time_ms,
            stale_ms=border.time_ms + state.parameters.unbonding_ms,
            frozen=border.frozen,
        )
        for border in state.borders()
    ]


def name_neighbour(place: Place, committee: bytes) -> str:
    """The name of a neighbouring committee; its id in hex if this node knows no name."""
    known = place.node.places.get(committee)
    if known is not None:
        return known.name
    for formed in place.chain.state.formed():
        if formed.committee == committee:
            return place.name_child(formed.name)
    return committee.hex()


def find_neighbour(place: Place, name: str) -> Place:
    """This node's state in the neighbouring committee with that name or id. Raises Problem."""
    ids = [border.committee for border in place.chain.state.borders()]
    names = [name_neighbour(place, id_) for id_ in ids]
    neighbour_id = next(
        (
            id_
            for known_name, id_ in zip(names, ids, strict=True)
            if name in (known_name, id_.hex())
        ),
        None,
    )
    if neighbour_id is None:
        raise Problem(
            "no-border",
            f"credits cannot move from the ledger of committee {place.name!r} to that of {name!r}"
            " in one step",
            remedy="credits move only to the committee that formed this one, or to those that it"
            f" formed: {', '.join(names) or 'none here'}; transfer one step at a time",
            status=409,
        )
    if neighbour_id not in place.node.places:
        raise Problem(
            "not-followed",
            f"this node does not follow committee {name!r} (it keeps no copy of its ledger), so it"
            " cannot confirm that credits arrive there",
            where="config.toml, [committees] follow",
            remedy=f"add the name and restart the node: follow = [{name!r}]",
            status=409,
        )
    return place.node.places[neighbour_id]
