"""Implements the calls of the local API that concern one committee: its state, tasks, credits,
members and log."""

import hashlib
from collections.abc import Iterable, Sequence

import trio
from msgspec.structs import replace

from crdt import facts
from crdt.facts import Fact, load_own_fact
from crdt.log import Entry
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id, parse_peer_id
from node.agents.offers.offered import list_offered
from node.calls.outlook import Outlook
from node.committee_services import CommitteeServices
from node.feature import load_features
from node.ledger.crossings.funding import Funder
from node.ledger.crossings.service import CrossingService, list_borders
from node.ledger.light.following import LightFollowing
from node.machine.clock import read_timer_ms
from node.machine.memory import read_rss_bytes
from node.membership.machines.handover import hand_over
from node.membership.seats.application import SeatApplication
from node.membership.seats.book import SeatBook
from node.membership.seats.steward import Steward
from node.membership.seats.views import describe_reliance, list_applicants
from node.models.service import ModelService
from node.monitoring.alarms import list_alarms, list_warnings
from node.monitoring.concerns import describe_limited_address, list_concerns
from node.monitoring.overview.holdings import list_holdings
from node.monitoring.overview.service import Overviews
from node.monitoring.partners.service import PartnerService
from node.network.router.keeper import PortKeeper
from node.network.router.outside import OutsideWatch
from node.pages import cut_page
from node.pbft.account import SubmittedOperation
from node.place import Place
from node.problem import Problem
from node.schemas import credits as credit_schemas
from node.schemas.capabilities import Capabilities
from node.schemas.credits import ACCOUNTS_PER_PAGE_MAX, Account, Stake, Unbonding
from node.schemas.facts import describe_fact
from node.schemas.log import LogEntry, LogPage, choose_gaps
from node.schemas.members import CommitteeMember, Members, MemberVote, Replacement
from node.schemas.operations import Accepted, Executed
from node.schemas.status import OwnTrade, Status
from node.schemas.task_options import TaskState
from node.services.log_news import LogNews
from node.services.orders import order, order_fact, order_transfer, require_rules, tell_fact
from node.services.proofs import ProofService
from node.services.trading import describe_trading
from node.services.upgrades import UpgradeService
from node.services.views import ViewsService
from node.services.votes import VoteService
from node.sharing.service import SharingService
from node.tasks.items import split_id
from node.tasks.service import TaskService
from node.version import get_version
from protocols.ledger.briefs.content import TOTAL_BUCKETS, extract_account
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.operation import (
    AnyBody,
    Bond,
    LeaveCommittee,
    Transfer,
    Unbond,
)
from protocols.ledger.operations.payments import PayAll, Payment
from protocols.ledger.requests import parse_request
from protocols.messages import Submit
from protocols.pbft.committee import compute_quorum
from protocols.step import Send, Step

OwnFact = facts.MemberLeft | facts.Bonded | facts.UnbondingBegan
PAGE_BYTES_MAX = 64 * 1024 * 1024


class CommitteeService(TaskService):
    """Carries out the queries and commands that the node's owner sends to one committee through the
    local API.

    Its attributes hold further services for that committee. As in `NodeService`, any method may
    raise `Problem` or be cancelled.
    """

    def __init__(
        self,
        place: Place,
        staff: CommitteeServices,
        funder: Funder,
        proofs: ProofService,
    ) -> None:
        super().__init__(place)
        self.services = staff.services
        """The committee's services, by class.

        A new feature should look up its services here, rather than add an attribute to this class.
        """
        self.news = LogNews(place)
        self.views = ViewsService(place)
        self.crossings = CrossingService(place, funder)
        self.upgrades = UpgradeService(place)
        self.votes = VoteService(place)
        self.place = place
        self.waits = self._waits
        self.proofs = proofs
        for feature in load_features():
            for make in feature.committee_api:
                self.services.share(make(self))

    # --- the committee ------------------------------------------------------------------------

    async def status(self) -> Status:
        await trio.lowlevel.checkpoint()
        node = self._node
        place = self._place
        core = place.seat.core
        roles = ["member" if core.is_member else "observer"]
        if place.light:
            roles.append("light")
        if applicant := place.chain.state.books.seating.applicants.get(core.me):
            roles.append("candidate" if applicant.is_admitted else "applicant")
        if place.chain.state.get_offer(core.me) is not None:
            roles.append("agent")
        if core.memory.is_observing():
            roles.append("observing")
        partners = node.services[PartnerService].describe() if place is node.main else None
        is_alone = partners is not None and not partners.count
        status = Status(
            peer_id=compute_peer_id(node.key.public),
            network=node.genesis.name,
            network_id=node.network.hex(),
            committee=self._committee.hex(),
            epoch=place.committee.epoch,
            committee_name=place.name,
            version=get_version(),
            n=place.committee.n,
            f=place.committee.f,
            q=place.committee.q,
            view=core.view,
            primary=compute_peer_id(place.committee.get_primary(core.view)),
            position=core.executed,
            head=place.chain.get_head().hex(),
            state_root="" if place.light else place.chain.compute_state_digest().hex(),
            logs_root=node.logs.replica.get_root().hex(),
            stable_checkpoint=core.checkpoints.low,
            certified_position=core.heads.certified,
            connected_peers=sum(link.connected for link in node.transport.links()),
            agreed_time_ms=place.chain.get_time_ms(),
            pending_operations=len(core.pool),
            faults=node.transport.faults.total,
            rss_bytes=read_rss_bytes(),
            uptime_s=(read_timer_ms() - node.started_ms) / 1000,
            frozen_borders=tuple(
                border.committee for border in list_borders(place) if border.frozen
            ),
            roles=tuple(roles),
            alarms=list_alarms(node),
            warnings=list_warnings(node),
            semantics=place.chain.state.committee.semantics,
            halts=self._waits.list_halts(),
            dialable=node.transport.reach.is_dialable,
            relays=tuple(map(compute_peer_id, node.transport.reach.relays)),
            own=self._describe_trade(),
            trading=describe_trading(place),
            depends_on=describe_reliance(place),
            router=node.services[PortKeeper].state,
            outside=node.services[OutsideWatch].describe(),
            prepaid=node.services[Outlook].describe() if place is node.main else None,
            models=node.services[ModelService].list_names(),
            sharing=node.services[SharingService].describe(),
            partners=partners,
            limited_address=describe_limited_address(node.list_own_addresses() if is_alone else ()),
        )
        return replace(status, concerns=list_concerns(status))

    def _describe_trade(self) -> OwnTrade:
        state = self._place.chain.state
        me = self._node.key.public
        tasks = state.books.tasks.values()
        return OwnTrade(
            free=state.stake.get(me, "free"),
            bonded=state.stake.get(me, "bonded"),
            held=state.stake.get(me, "locked") + state.stake.get(me, "escrow"),
            offers=tuple(dict.fromkeys(offer.name for offer in state.get_offer(me) or ())),
            selling=sum(task.executor == me for task in tasks),
            checking=sum(me in task.verifiers for task in tasks),
            buying=sum(task.requester == me for task in tasks),
            holdings=tuple(list_holdings(self._place)),
            awaiting=len([*self._node.services[Overviews].list_awaiting(self._place)]),
        )

    async def capabilities(self) -> Capabilities:
        await trio.lowlevel.checkpoint()
        state = self._place.chain.state
        return list_offered(state.offers(), self._node.logs.directory, state.books.agents)

    # --- credits ------------------------------------------------------------------------------

    async def stake(
        self,
        account: str | None,
        limit: int = ACCOUNTS_PER_PAGE_MAX,
        cursor: str | None = None,
    ) -> Stake:
        """Return the balances of all accounts, a page at a time, or of one account.

        An account that never held credits shows zeros. A light node (one that holds no log) lists
        only its own account, but can ask the members for any other.
        """
        await trio.lowlevel.checkpoint()
        if self._place.light is not None:
            return await self._fetch_stake_from_members(self._place.light, account)
        view = self._place.chain.state.stake
        totals = self._place.chain.state.stake.totals()
        accounts = list(view.accounts()) if account is None else [parse_peer_id(account)]
        keys, next_cursor = cut_page(accounts, bytes.hex, limit, cursor)
        return Stake(
            position=self._place.chain.get_position(),
            accounts=tuple(
                Account(
                    peer_id=compute_peer_id(key),
                    free=view.get(key, "free"),
                    bonded=view.get(key, "bonded"),
                    locked=view.get(key, "locked"),
                    escrow=view.get(key, "escrow"),
                    unbondings=tuple(
                        Unbonding(amount=unbonding.amount, due_ms=unbonding.due_ms)
                        for unbonding in self._place.chain.state.unbondings(key)
                    ),
                )
                for key in keys
            ),
            transit=totals["transit"],
            treasury=totals["treasury"],
            burned=totals["burned"],
            minted=totals["minted"],
            conserved=view.is_conserved(),
            next=next_cursor,
        )

    async def _fetch_stake_from_members(self, light: LightFollowing, account: str | None) -> Stake:
        me = self._node.key.public
        key = me if account is None else parse_peer_id(account)
        books = self._place.chain.state.books
        row = extract_account(books, me) if key == me else await light.read_account(key)
        free, bonded, locked, escrow = row.balances if row else (0, 0, 0, 0)
        unbondings = row.unbondings if row else ()
        balances = Account(
            peer_id=compute_peer_id(key),
            free=free,
            bonded=bonded,
            locked=locked,
            escrow=escrow,
            unbondings=tuple(
                Unbonding(amount=unbonding.amount, due_ms=unbonding.due_ms)
                for unbonding in unbondings
            ),
        )
        transit, treasury, burned, minted = map(books.stake.get_total, TOTAL_BUCKETS)
        return Stake(
            position=books.position,
            accounts=(balances,),
            transit=transit,
            treasury=treasury,
            burned=burned,
            minted=minted,
            conserved=None,
        )

    async def transfer(self, to: str, amount: int) -> Executed:
        body = Transfer(to=parse_peer_id(to), amount=amount)
        return _describe_payment(await order_transfer(self._place, body), body)

    async def pay_all(self, payments: Sequence[credit_schemas.Transfer]) -> Executed:
        """Pay several accounts from this node's account atomically: all payments are made, or none.

        Problems: `rules-too-old`, `insufficient-credits`, `unknown-account`, `too-many-accounts`.
        """
        require_rules(self._place, SINCE.pay_all, "an account can pay several at once")
        me = self._node.key.public
        body = PayAll(
            tuple(Payment(parse_peer_id(payment.to), payment.amount) for payment in payments)
        )
        return await order_fact(
            self._place, body, lambda fact: isinstance(fact, facts.PaidAll) and fact.account == me
        )

    async def members(self) -> Members:
        await trio.lowlevel.checkpoint()
        node = self._node
        state = self._place.chain.state
        committee = self._place.committee
        connected = {link.peer for link in node.transport.links() if link.connected}
        addresses = {peer.public_key: peer.multiaddr for peer in reversed(node.list_peers())}
        votes = sorted(state.votes().items())
        is_main = self._place is node.main
        gatekeeper = self.services[SeatBook].find_gatekeeper() if is_main else None
        return Members(
            epoch=committee.epoch,
            start=committee.start,
            n=committee.n,
            f=committee.f,
            q=committee.q,
            members=tuple(
                CommitteeMember(
                    peer_id=compute_peer_id(key),
                    address=addresses.get(key, ""),
                    bonded=state.stake.get(key, "bonded"),
                    connected=key in connected or key == node.key.public,
                    clock_ahead_ms=self._place.seat.core.clock.get_ahead_ms(key),
                    votes=tuple(
                        MemberVote(
                            voter=compute_peer_id(voter),
                            successor=None if successor is None else compute_peer_id(successor),
                        )
                        for (voter, member), successor in votes
                        if member == key
                    ),
                )
                for key in committee.members
            ),
            gatekeeper=None if gatekeeper is None else compute_peer_id(gatekeeper),
            applicants=list_applicants(self._place),
            seats_by_consent=state.books.has_seats_by_consent,
            replacements=tuple(
                Replacement(
                    compute_peer_id(succession.account),
                    compute_peer_id(succession.successor),
                    succession.due_ms,
                )
                for succession in state.books.seating.successions.values()
            ),
        )

    async def join_committee(self, bond: int | None) -> Executed:
        """Make this node a member of the committee, staking `bond` credits.

        Problems: `already-member`, `banned`, `bond-too-small`, `committee-full`, `epoch-full`,
        `insufficient-credits`, `seat-awaited`, `seat-refused`.
        """
        return await self.services[SeatApplication].join(self._place, bond)

    async def leave_committee(self) -> Executed:
        """End this node's membership of the committee.

        Problems: `not-a-member`, `members-needed`, `epoch-full`, `quorum-needed`;
        `request-withdrawn` if the node had only applied for membership.
        """
        place = self._place
        me = self._node.key.public
        is_withdrawn = self.services[SeatApplication].withdraw(place)
        if me in place.chain.state.books.seating.applicants:
            ordered = await order(place, LeaveCommittee())
            if any(
                isinstance(fact, facts.MemberLeft) and fact.account == me for fact in ordered.facts
            ):
                # seated just before
                return tell_fact(ordered, lambda fact: isinstance(fact, facts.MemberLeft))
            is_withdrawn = True
        if is_withdrawn:
            detail = "this node was no member yet; its request for a seat is withdrawn"
            raise Problem("request-withdrawn", detail, status=409)
        if place.committee.members == (me,) and place.chain.state.books.has_seats_by_consent:
            return await self.services[Steward].hand_over()
        if place.committee.is_member(me):
            await self._require_quorum_of_others()
        return await self._execute_for_own_account(LeaveCommittee(), facts.MemberLeft)

    async def hand_over(self, machine: str) -> Executed:
        """Give the only seat to one of the owner's machines. Problem: `seat-not-handed-over`."""
        return await hand_over(self._place, parse_peer_id(machine))

    async def _require_quorum_of_others(self) -> None:
        me = compute_peer_id(self._node.key.public)
        others = [member for member in (await self.members()).members if member.peer_id != me]
        absent = [member.peer_id for member in others if not member.connected]
        if absent and len(others) - len(absent) < compute_quorum(len(others)):
            raise Problem(
                "quorum-needed",
                f"the network would stop without this member; unreachable: {', '.join(absent)}",
                remedy="Wait for their return. If a machine is lost, the remaining members first "
                "run `econode member remove PEERID`.",
                status=409,
            )

    async def bond(self, amount: int) -> Executed:
        """Stake `amount` of this node's spendable credits as a bond, which it loses if it cheats.

        Problems: `banned`, `insufficient-credits`.
        """
        return await self._execute_for_own_account(Bond(amount=amount), facts.Bonded)

    async def unbond(self, amount: int) -> Executed:
        """Begin to withdraw `amount` of this node's staked credits, which become spendable after a
        delay.

        Problems: `bond-needed`, `insufficient-bond`, `too-many-unbondings`.
        """
        return await self._execute_for_own_account(Unbond(amount=amount), facts.UnbondingBegan)

    async def _execute_for_own_account(self, body: AnyBody, kind: type[OwnFact]) -> Executed:
        """Have the committee execute a request, and return the resulting event of type `kind` about
        this node's account."""
        me = self._node.key.public
        return await order_fact(
            self._place, body, lambda fact: isinstance(fact, kind) and fact.account == me
        )

    # --- the log ------------------------------------------------------------------------------

    async def facts(self, position: int, limit: int) -> LogPage:
        """Return up to `limit` entries of the committee's log, starting at `position`. The page is
        empty if the log has not reached that position."""
        batches = await self._node.ledger.read_batches(
            self._committee, position, count_max=limit, bytes_max=PAGE_BYTES_MAX
        )
        entries = tuple(
            self._describe_entry(batch.entry, map(load_own_fact, batch.entry.items))
            for batch in batches
        )
        gaps = await self._node.ledger.read_gaps(self._committee)
        return LogPage(
            entries=entries,
            next=entries[-1].position + 1 if entries else position,
            not_held=choose_gaps(gaps, position, entries, limit),
        )

    def _describe_entry(self, entry: Entry, entry_facts: Iterable[Fact]) -> LogEntry:
        header = entry.header
        return LogEntry(
            position=header.position,
            time_ms=header.time_ms,
            hash=header.hash().hex(),
            certified=header.position <= self._place.seat.core.heads.certified,
            facts=tuple(map(describe_fact, entry_facts)),
        )

    async def await_task_change(self, prefix: str, state: TaskState) -> None:
        """Wait while a task has this state. Problems: not-found, ambiguous."""
        while True:
            position = self._place.chain.get_position()
            task = await self.task(prefix)
            if task.state != state:
                return
            await self.news.wait_task_fact(bytes.fromhex(split_id(task.id)[0]), position)

    async def wait_facts(self, position: int, limit: int) -> LogPage:
        """Wait until the committee's log has an entry at `position`, then return up to `limit`
        entries from there on."""
        while True:
            log_grew = self.news.get_next()
            if recent := self.news.list_recent(position, limit):
                entries = tuple(
                    self._describe_entry(executed.entry, executed.facts) for executed in recent
                )
                return LogPage(entries=entries, next=recent[-1].position + 1, not_held=())
            if position <= self._place.chain.get_position():
                await self._node.ledger.flush()
                page = await self.facts(position, limit)
                if page.entries:  # else `position` is in a gap of the log, with no later entry yet
                    return page
            await log_grew.wait()

    async def submit_operation(self, statement: bytes) -> Accepted:
        """Forward an already signed request to the committee, without waiting for its execution.

        Problems: `invalid-operation`, `not-admitted` (no funds, or a nonce that is used or too far
        ahead).
        """
        await trio.lowlevel.checkpoint()
        node = self._node
        self._check_operation(statement)
        message = Submit(committee=self._committee, operations=(statement,))

        def submit(now_ms: int) -> Step:
            step = node.driver.router.handle(node.key.public, message, now_ms)
            step.sends.append(Send(None, message))
            return step

        node.driver.post(submit)
        return Accepted(operation=hashlib.sha256(statement).hexdigest())

    def _check_operation(self, statement: bytes) -> None:
        """Raise `Problem` for a signed request that every member would silently drop, so that the
        caller learns of it at once."""
        node = self._node
        place = self._place
        try:
            request, parsed = parse_request(statement, place.committee)
            parsed.check(node.network)
        except InvalidBytes as error:
            raise Problem("invalid-operation", str(error)) from None
        obstacle = place.chain.admit(request.signer, request.operation)
        if obstacle is not None:
            raise Problem(
                "not-admitted",
                f"the members would refuse the operation: {obstacle.replace('_', ' ')}",
                remedy="see the account with `econode stake show`; an account's operations are"
                " numbered (by their nonce) from 1, in order",
                status=409,
            )


def _describe_payment(ordered: SubmittedOperation, transfer: Transfer) -> Executed:
    request = ordered.request
    # An earlier release combined transfers into one `pay_all` operation. A request that is repeated
    # under its idempotency key may still find such an operation.
    kind = facts.PaidAll if isinstance(request.operation.body, PayAll) else facts.Paid
    move = facts.Move(request.signer, "free", transfer.to, "free", transfer.amount)
    return tell_fact(ordered, lambda fact: isinstance(fact, kind) and move in fact.moves)
