"""The background service that forms, joins and funds further committees under load.

Such committees are "grown"; the founding one is `main`. `[growth]` in config.toml enables three
roles: `serve` as a member, `work` as a seller, and `buy`. A `Place` is this node's state in one
committee.

Each step is derived from the committees' states, and is executed before the next is planned. So the
service keeps no file, and a restart repeats nothing.
"""

import logging
from collections.abc import Iterator

import trio

from crdt.items import Data
from identity.errors import EconodeError
from node.home.config import COMMITTEES_MAX
from node.ledger.crossings.funding import Funder
from node.ledger.crossings.homing import CreditHolder
from node.ledger.growth.grown import GrownCommittees, GrowthFunds, read_report
from node.logger.lines import about
from node.place import NodeContext, Place
from node.service_set import Sample
from protocols.ledger.committee_model import Formed
from protocols.ledger.growth.buying import IDLE_MS, compute_withdrawal
from protocols.ledger.growth.consent import can_export, has_joined, is_trusted, sum_credits
from protocols.ledger.growth.forming import CommitteeFounder
from protocols.ledger.growth.load import REPORT_LOCATION, CommitteeLoad, Gauge, encode_load_report
from protocols.ledger.growth.working import CommitteeChooser, plan_move
from protocols.ledger.operations.operation import AnyBody, Bond, Export, FormCommittee

logger = logging.getLogger("econode.growth")

_POLL_MS = 1_000
_REPORT_SECONDS = 2.0
"""The least time between two published load reports."""
_OPERATION_TIMEOUT_SECONDS = 10.0
"""The longest wait for an operation; a committee that hangs must not hold up the others."""
_REFUSED_PAUSE_SECONDS = 60.0
"""After a committee has refused an operation, no operation of that kind is submitted for this long,
since each refusal costs a fee.
"""


class Grower(CreditHolder):
    """Forms further committees under load and joins them, as a member or as a seller. It also
    publishes their load, and returns unspent credits from them to the founding committee.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._settings = node.config.growth
        self._grown = node.services[GrownCommittees]
        self._consent = consent = self._grown.consent
        self._founder = CommitteeFounder(consent)
        self._mover = CommitteeChooser(consent)
        self._gauge = Gauge(consent)
        self._selling_in: set[bytes] = set()
        """The committees in which this node sells work, or is about to."""
        self._paused_until: dict[str, float] = {}
        self._reported_at = float("-inf")

    async def run(self) -> None:
        """Take steps until cancelled; return at once if no role is enabled. Raises LedgerError."""
        settings = self._settings
        grown = self._grown
        while settings.serve or settings.work or settings.buy:
            await trio.sleep(_POLL_MS / 1_000)
            if not grown.is_ready(self._node.main):
                continue
            latest = (read_report(self._node, formed) for formed in grown.list_formed())
            reports = {report.committee: report for report in latest if report is not None}
            if settings.serve:
                self._publish_load()
            async with grown.transfer_lock:
                funds = await grown.read_funds()
                if funds is not None:
                    await self._take_step(reports, funds)

    async def _take_step(self, reports: dict[bytes, CommitteeLoad], funds: GrowthFunds) -> None:
        """Plan and submit at most one operation, as a member, a seller or a buyer. A second one
        would be planned with `funds` that the first has made out of date. The steps as a member and
        as a seller return whether they submitted one.
        """
        settings = self._settings
        if settings.serve and await self._step_as_member(reports, funds):
            return
        if settings.work and await self._step_as_seller(reports, funds):
            return
        if settings.buy:
            await self._step_as_buyer(funds)

    # --- as a member --------------------------------------------------------------------------

    async def _step_as_member(
        self, reports: dict[bytes, CommitteeLoad], funds: GrowthFunds
    ) -> bool:
        main = self._node.main
        body = self._founder.plan(main.chain.state, reports, funds.allowance, _POLL_MS)
        if body is None or len(self._node.places) >= COMMITTEES_MAX:
            return False
        if isinstance(body, FormCommittee):
            return await self._submit(main, body, "proposed", f"proposes committee {body.name}")
        name = main.chain.state.books.proposals[body.committee].name
        return await self._submit(main, body, "consented", f"consents to committee {name}")

    def _publish_load(self) -> None:
        """Publish the load of the grown committee of which this node is a member, if it changed."""
        logs = self._node.logs
        me = self._consent.me
        places = self._grown.list_followed()
        place = next((place for place in places if place.committee.is_member(me)), None)
        if place is None or not self._grown.is_ready(place):
            return
        data = encode_load_report(self._gauge.read(place.chain.state, _POLL_MS))
        published = logs.directory.get_data(me, *REPORT_LOCATION)
        is_due = trio.current_time() >= self._reported_at + _REPORT_SECONDS
        is_new = published is None or published.value != data
        if is_due and is_new and logs.directory.has_room(me, REPORT_LOCATION, len(data)):
            self._reported_at = trio.current_time()
            logs.append([Data(*REPORT_LOCATION, data)])

    # --- as a seller --------------------------------------------------------------------------

    async def _step_as_seller(
        self, reports: dict[bytes, CommitteeLoad], funds: GrowthFunds
    ) -> bool:
        node = self._node
        me = self._consent.me
        main = self._node.main
        followed = self._grown.list_followed()
        joined = {place.id for place in followed if has_joined(me, place.chain.state)}
        self._selling_in |= joined
        if not self._settings.buy:  # a buyer's credits there may be meant for tasks instead
            self._selling_in.update(
                place.id for place in followed if sum_credits(me, place.chain.state)
            )
            self._selling_in.update(id_ for id_, amount in funds.in_transit.items() if amount > 0)
        untrusted = {
            place.id for place in followed if not is_trusted(self._consent, place.committee)
        }
        self._selling_in -= untrusted
        for place in self._grown.list_usable():
            if place.id in self._selling_in and await self._fund_and_bond(place, funds):
                return True
        if self._selling_in <= joined:
            state = main.chain.state
            trusted_reports = {
                id_: report for id_, report in reports.items() if id_ not in untrusted
            }
            self._choose_committee_to_sell_in(
                self._mover.update_joinable(
                    state, trusted_reports, joined, funds.allowance, _POLL_MS
                )
            )
        elif node.sought_peers and all(id_ in node.places for id_ in self._selling_in):
            self._connect_to_members([])
        return False

    async def _fund_and_bond(self, place: Place, funds: GrowthFunds) -> bool:
        main = self._node.main
        in_transit = funds.in_transit[place.id]
        if any(isinstance(operation.body, Bond) for operation in place.account.get_pending()):
            return False
        states = main.chain.state, place.chain.state
        body = plan_move(self._consent, *states, funds.allowance, in_transit)
        if isinstance(body, Export):
            description = f"sends {body.amount} credits to {place.name} to work there"
            return await self._submit(main, body, "sent", description)
        if body is None:
            return False
        return await self._submit(
            place, body, "bonded", f"bonds {body.amount} credits in {place.name}"
        )

    def _choose_committee_to_sell_in(self, candidates: list[Formed]) -> None:
        """Measure the network latency to the members of the `candidates`. If one of them is then
        chosen for selling work, start following its log.
        """
        self._connect_to_members(candidates)
        links = self._node.transport.links()
        measured = {
            link.peer: round(link.rtt_ms)
            for link in links
            if link.connected and link.rtt_ms is not None
        }
        round_trips_ms = {}
        for formed in candidates:
            times_ms = sorted(measured[key] for key in formed.members if key in measured)
            is_mostly_measured = 3 * len(times_ms) > 2 * len(formed.members)  # over two thirds
            if is_mostly_measured:
                round_trips_ms[formed.committee] = times_ms[len(times_ms) // 2]
        if (chosen := self._mover.choose(round_trips_ms)) is not None:
            self._selling_in.add(chosen)
            self._node.follow(chosen)

    def _connect_to_members(self, committees: list[Formed]) -> None:
        peers = frozenset(key for formed in committees for key in formed.members)
        if peers != self._node.sought_peers:
            self._node.sought_peers = peers
            self._node.update_peers()

    # --- as a buyer ---------------------------------------------------------------------------

    async def _step_as_buyer(self, funds: GrowthFunds) -> None:
        """Follow all grown committees, and return to `main` the credits that lie idle in one."""
        node = self._node
        me = self._consent.me
        used_at = self._grown.used_at
        for formed in self._grown.list_formed():
            node.follow(formed.committee)
        for place in self._grown.list_reachable():
            state = place.chain.state
            now = trio.current_time()
            states = node.main.chain.state, state
            is_joining = place.id in self._selling_in and plan_move(
                self._consent, *states, funds.allowance, 0
            )
            has_locked_credits = state.stake.get(me, "escrow") or funds.in_transit[place.id]
            is_exporting = any(
                isinstance(operation.body, Export) for operation in place.account.get_pending()
            )
            if (
                is_joining
                or has_locked_credits
                or is_exporting
                or node.services[Funder].is_busy(place.id)
            ):
                used_at[place.id] = now
            is_idle = now >= used_at.setdefault(place.id, now) + IDLE_MS / 1_000
            amount = compute_withdrawal(self._consent, state)
            if is_idle and amount and place.name != node.config.committees.home:
                description = f"returns {amount} credits from {place.name}"
                await self._submit(place, Export(node.main_id, me, amount), "returned", description)
                return

    def needs_credits_in(self, committee: bytes) -> bool:
        """Whether this node needs its free credits in a grown committee for tasks or for a bond, so
        that `Homing` must not send them to the owner's home committee.
        """
        settings = self._settings
        consent = self._consent
        place = next(
            (place for place in self._grown.list_followed() if place.id == committee), None
        )
        if place is None:
            return False
        may_bond = settings.work and is_trusted(consent, place.committee)
        return settings.buy or (may_bond and not has_joined(consent.me, place.chain.state))

    # --- in each role -------------------------------------------------------------------------

    async def _submit(self, place: Place, body: AnyBody, step: str, description: str) -> bool:
        """Submit an operation and wait for it; False if it was not submitted."""
        if trio.current_time() < self._paused_until.get(step, float("-inf")):
            return False
        if (operation := place.account.try_submit(body)) is None:
            return False
        self._grown.step_counts[step] += 1
        logger.info("this node %s", description, extra=about("growth_step", step=step))
        try:
            with trio.move_on_after(_OPERATION_TIMEOUT_SECONDS):
                await operation.wait()
        except EconodeError as error:
            self._paused_until[step] = trio.current_time() + _REFUSED_PAUSE_SECONDS
            logger.warning(
                "this node %s, but that failed: %s",
                description,
                error,
                extra=about("growth_step_failed", step=step),
            )
        return True

    def list_warnings(self) -> Iterator[str]:
        settings = self._settings
        main = self._node.main.committee
        if (settings.serve or settings.work or settings.buy) and not can_export(main):
            yield (
                "[growth] has no effect, because credits can leave main only if it has at least"
                f" four members, and it has {main.n}; add members: econode member join"
            )

    def list_samples(self) -> Iterator[Sample]:
        me = self._consent.me
        places = self._grown.list_followed()
        yield "econode_growth_pressure_seconds", (), self._founder.pressure_ms / 1_000
        yield (
            "econode_growth_held_credits",
            (),
            sum(sum_credits(me, place.chain.state) for place in places),
        )
        for step, count in self._grown.step_counts.items():
            yield "econode_growth_steps_total", (step,), count
