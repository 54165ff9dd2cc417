"""The routes of a node's local API, for the commands and the devnet. Synchronous."""

import base64
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from econode.caller import NO_STREAM, REPEAT_S
from node.client.actors import ActorClient
from node.client.auctions import AuctionClient
from node.client.cells import CellClient
from node.client.graphs import GraphClient
from node.client.history import HistoryClient
from node.client.hooks import HookClient
from node.client.http import HttpClient, quote
from node.client.invitations import InvitationClient
from node.client.market import MarketClient
from node.client.offers import OfferClient
from node.client.tokens import TokenClient
from node.client.unanswered import Unanswered
from node.features.crossings.schemas import (
    Crossing,
    CrossingRequest,
    Crossings,
    Funding,
    FundingRequest,
    Fundings,
    Reopened,
    ReopenRequest,
)
from node.features.data import schemas as service_data
from node.features.evidence.schemas import EvidenceItem, EvidenceList
from node.features.tasks.schemas import TaskLog
from node.home.folder import Home
from node.problem import Problem
from node.schemas import service
from node.schemas import upgrades as service_upgrades
from node.schemas import views as service_views
from node.schemas.task_options import PLAIN, TaskOptions
from node.text.shell import render_command

if TYPE_CHECKING:  # `prove` alone needs it
    from econode.proofs import Subject


def connect(home: Home, tell: Callable[[str], None] = lambda _: None) -> "NodeClient":
    """A client of the node that runs on `home`. Raises Problem `not-running` if none does. `tell`
    gets messages for the person beside the answers."""
    home.check_initialised()
    info = home.load_info()
    if info is None:
        raise not_running(home)
    client = NodeClient(info, home.load_token(), unanswered=Unanswered(home.path), tell=tell)
    try:
        client.open()
    except Problem:
        client.close()
        raise not_running(home) from None
    return client


def not_running(home: Home) -> Problem:
    return Problem(
        "not-running",
        "the node of this home is not running",
        where=str(home.path),
        remedy=f"start it: {render_command('start', home=home.path)}",
        status=503,
    )


POLL_S = 1.0


class NodeClient(HttpClient):
    """One method for each of the API's routes."""

    def health(self) -> service.Health:
        return self.ask("/health", service.Health)

    def status(self) -> service.Status:
        return self.ask("/v1/status", service.Status)

    def peers(self) -> service.Peers:
        return self.ask_list("/v1/peers", service.Peers, "peers")

    @property
    def auctions(self) -> AuctionClient:
        return AuctionClient(self)

    @property
    def actors(self) -> ActorClient:
        return ActorClient(self)

    @property
    def cells(self) -> CellClient:
        return CellClient(self)

    @property
    def graphs(self) -> GraphClient:
        return GraphClient(self)

    @property
    def history(self) -> HistoryClient:
        return HistoryClient(self)

    @property
    def hooks(self) -> HookClient:
        return HookClient(self)

    @property
    def invitations(self) -> InvitationClient:
        return InvitationClient(self)

    @property
    def market(self) -> MarketClient:
        return MarketClient(self)

    @property
    def offers(self) -> OfferClient:
        return OfferClient(self)

    @property
    def tokens(self) -> TokenClient:
        return TokenClient(self)

    def put_blob(self, data: bytes, sealed: bool = False) -> service.BlobStored:
        """`sealed`: only agents that work on it can read it."""
        params = {"sealed": "true"} if sealed else {}
        return self.change("PUT", "/v1/blobs", service.BlobStored, data, **params)

    def submit_tasks(
        self,
        tasks: Sequence[service.TaskRequest],
        budget: int | None = None,
        duration_ms: int | None = None,
        options: TaskOptions = PLAIN,
        paced: bool = False,
    ) -> service.TasksSubmitted:
        batch = service.TaskBatch(
            tasks=tuple(tasks), budget=budget, duration_ms=duration_ms, options=options, paced=paced
        )
        done = self.change("POST", "/v1/tasks", service.TasksSubmitted, batch)
        for note in done.notes:
            self._tell(note)
        return done

    def tasks(
        self, state: str | None = None, limit: int = 100, cursor: str | None = None
    ) -> service.TaskPage:
        params = {"state": state, "limit": limit, "cursor": cursor}
        return self.ask("/v1/tasks", service.TaskPage, **params)

    def answer_task(self, prefix: str, paid_ppm: int) -> service.Task:
        body = service.TaskAnswer(paid_ppm=paid_ppm)
        return self.change("POST", f"/v1/tasks/{quote(prefix)}/answer", service.Task, body)

    def cancel_task(self, prefix: str) -> service.Task:
        return self.change("POST", f"/v1/tasks/{quote(prefix)}/cancel", service.Task)

    def task(self, prefix: str) -> service.Task:
        return self.ask(f"/v1/tasks/{quote(prefix)}", service.Task)

    def task_log(self, prefix: str, agent: str | None = None, offset: int = 0) -> TaskLog:
        return self.ask(f"/v1/tasks/{quote(prefix)}/logs", TaskLog, agent=agent, offset=offset)

    def result(self, prefix: str) -> bytes:
        return self.ask_bytes(f"/v1/tasks/{quote(prefix)}/result")

    def views(self) -> tuple[int, bytes]:
        """(position, Yjs v1 update) of the views of the committee's log."""
        answer = self._send("GET", "/v1/views", {})
        return int(answer.headers["Econode-Position"]), answer.content

    def watch_views(self) -> Iterator[tuple[int, bytes]]:
        """(position, Yjs v1 update): the whole of the views, then what changes; without end. After
        a connection that broke the whole comes again. Raises Problem as `events` does."""
        while True:
            for each in self._stream("/v1/views/events", {}, service_views.ViewsUpdate):
                yield each.position, base64.b64decode(each.update)

    def stake(self, account: str | None = None) -> service.Stake:
        return self.ask_list("/v1/stake", service.Stake, "accounts", account=account)

    def transfer(self, to: str, amount: int) -> service.Executed:
        body = service.Transfer(to=to, amount=amount)
        return self.change("POST", "/v1/transfers", service.Executed, body)

    def pay_all(self, payments: Mapping[str, int]) -> service.Executed:
        """Accounts, and what each gets."""
        each = tuple(service.Transfer(to=to, amount=amount) for to, amount in payments.items())
        return self.change(
            "POST", "/v1/payments", service.Executed, service.Payments(payments=each)
        )

    def export(self, to: str, amount: int, to_committee: str) -> Crossing:
        body = CrossingRequest(to=to, amount=amount, to_committee=to_committee)
        return self.change("POST", "/v1/crossings", Crossing, body)

    def crossing(self, operation: str) -> Crossing:
        return self.ask(f"/v1/crossings/{quote(operation)}", Crossing)

    def reopen_border(self, neighbour: str) -> Reopened:
        return self.change("POST", "/v1/reopenings", Reopened, ReopenRequest(neighbour=neighbour))

    def fund_tasks(
        self,
        tasks: Sequence[service.TaskRequest],
        budget: int | None,
        duration_ms: int | None,
        funded_by: str,
        options: TaskOptions = PLAIN,
    ) -> Funding:
        body = FundingRequest(
            tasks=tuple(tasks),
            budget=budget,
            duration_ms=duration_ms,
            funded_by=funded_by,
            options=options,
        )
        return self.change("POST", "/v1/fundings", Funding, body)

    def funding(self, prefix: str) -> Funding:
        return self.ask(f"/v1/fundings/{quote(prefix)}", Funding)

    def fundings(self) -> Fundings:
        return self.ask_list("/v1/fundings", Fundings, "fundings")

    def crossings(self) -> Crossings:
        return self.ask_list("/v1/crossings", Crossings, "crossings")

    def bond(self, amount: int) -> service.Executed:
        return self.change("POST", "/v1/bonds", service.Executed, service.Bond(amount=amount))

    def unbond(self, amount: int) -> service.Executed:
        return self.change("POST", "/v1/unbondings", service.Executed, service.Bond(amount=amount))

    def members(self) -> service.Members:
        return self.ask_list("/v1/members", service.Members, "members")

    def join_committee(
        self, bond: int | None = None, replaces: str | None = None
    ) -> service.Executed:
        body = service.Join(bond=bond, replaces=replaces)
        return self.change("POST", "/v1/members/join", service.Executed, body)

    def leave_committee(self) -> service.Executed:
        return self.change("POST", "/v1/members/leave", service.Executed)

    def vote_member(self, member: str, successor: str | None) -> service.Executed:
        """None removes the member; naming itself as successor takes a vote back."""
        body = service.Vote(member=member, successor=successor)
        return self.change("POST", "/v1/members/votes", service.Executed, body)

    def upgrades(self) -> service_upgrades.Upgrades:
        return self.ask("/v1/upgrades", service_upgrades.Upgrades)

    def consent_upgrade(self, version: int) -> service.Executed:
        body = service_upgrades.UpgradeRequest(semantics=version)
        return self.change("POST", "/v1/upgrades/consents", service.Executed, body)

    def reputation(self, agent: str | None = None, limit: int | None = None) -> service.Reputation:
        params = {"agent": agent, "limit": limit}
        return self.ask("/v1/reputation", service.Reputation, **params)

    def explain(self, agent: str, snapshots: int = 10) -> service_views.Explanation:
        params = {"agent": agent, "snapshots": snapshots}
        return self.ask("/v1/reputation/explanation", service_views.Explanation, **params)

    def find_cards(
        self,
        capability: str | None = None,
        *,
        score_min: int = 0,
        bond_min: int = 0,
        price_max: int | None = None,
        limit: int = 100,
    ) -> service_views.Cards:
        params = {
            "capability": capability,
            "score_min": score_min,
            "bond_min": bond_min,
            "price_max": price_max,
            "limit": limit,
        }
        return self.ask("/v1/directory", service_views.Cards, **params)

    def card(self, agent: str) -> service_views.Card:
        return self.ask("/v1/directory/card", service_views.Card, agent=agent)

    def stake_facts(
        self, account: str, limit: int = 20, cursor: str | None = None
    ) -> service_views.StakeFacts:
        params = {"account": account, "limit": limit, "cursor": cursor}
        return self.ask("/v1/stake/facts", service_views.StakeFacts, **params)

    def capabilities(self) -> service.Capabilities:
        return self.ask_list("/v1/capabilities", service.Capabilities, "capabilities")

    def set_data(self, namespace: str, key: str, value: bytes | None) -> service_data.DataWritten:
        """Set a value of the node's own, or (None) remove it."""
        method, kind = "DELETE" if value is None else "PUT", service_data.DataWritten
        return self.change(method, "/v1/data", kind, value, namespace=namespace, key=key)

    def get_data(
        self, namespace: str, key: str, peer: str | None = None, cursor: str | None = None
    ) -> service_data.DataPage:
        params = {"namespace": namespace, "key": key, "peer": peer, "cursor": cursor}
        return self.ask("/v1/data", service_data.DataPage, **params)

    def list_data(
        self,
        namespace: str,
        peer: str | None = None,
        cursor: str | None = None,
        limit: int = 100,
    ) -> service_data.DataKeys:
        params = {"namespace": namespace, "peer": peer, "cursor": cursor, "limit": limit}
        return self.ask("/v1/data/keys", service_data.DataKeys, **params)

    def watch_data(
        self, namespace: str, key: str, peer: str | None = None
    ) -> Iterator[service_data.DataChange]:
        """What is there under a key, then `ready`, then its changes; without end. A connection
        that broke is opened again: what changed meanwhile comes, then another `ready`. Raises
        Problem as `events` does."""
        params = {"namespace": namespace, "key": key, "peer": peer}
        shown: dict[str, service_data.DataValue] = {}
        while True:
            changes = self._stream("/v1/data/events", params, service_data.DataChange)
            yield from service_data.sift_changes(changes, shown)

    def facts(self, position: int = 0, limit: int = 100) -> service.LogPage:
        params = {"from": position, "limit": limit}
        return self.ask("/v1/facts", service.LogPage, **params)

    def committees(self) -> service.Committees:
        return self.ask_list("/v1/committees", service.Committees, "committees")

    def form_committee(
        self, name: str, members: Sequence[str], bond: int, free: int, duration_ms: int
    ) -> service.Executed:
        body = service.FormRequest(
            name=name, members=tuple(members), bond=bond, free=free, duration_ms=duration_ms
        )
        return self.change("POST", "/v1/committees", service.Executed, body)

    def consent_committee(self, committee: str) -> service.Executed:
        """`committee` is the proposal's id."""
        body = service.ConsentRequest(committee=committee)
        return self.change("POST", "/v1/committees/consents", service.Executed, body)

    def list_evidence(self, limit: int = 100) -> EvidenceList:
        return self.ask("/v1/evidence", EvidenceList, limit=limit)

    def show_evidence(self, prefix: str) -> EvidenceItem:
        return self.ask(f"/v1/evidence/{quote(prefix)}", EvidenceItem)

    def get_evidence_file(self, prefix: str) -> bytes:
        return self.ask_bytes(f"/v1/evidence/{quote(prefix)}/file")

    def submit_evidence(self, data: bytes, committee: str | None = None) -> EvidenceItem:
        """`data` is a file's; `committee` is the one that is to punish, where several can."""
        return self.change("POST", "/v1/evidence", EvidenceItem, data, order_in=committee)

    def submit_operation(self, statement: bytes) -> service.Accepted:
        return self.change("POST", "/v1/operations", service.Accepted, statement)

    def prove(self, about: "Subject", name: str) -> bytes:
        """What is certified of something, with its proof: the bytes of a
        `node.audit.proven.Proven`."""
        from econode.async_node import SUBJECTS
        from econode.cell import split_owner

        path, parameter = SUBJECTS[about]
        if about == "cell":
            return self.ask_bytes(path, proof=True, **split_owner(name))
        if parameter is not None:
            return self.ask_bytes(path, proof=True, **{parameter: name})
        return self.ask_bytes(path.format(quote(name)) if "{}" in path else path, proof=True)

    def shutdown(self) -> None:
        self._send("POST", "/v1/shutdown", {})

    def events(self, position: int | None = None) -> Iterator[service.LogEntry]:
        """Entries as they are made, from `position` on; without end.

        A connection that broke is opened again after the last entry seen. Raises Problem
        `not-running` when the node is gone.
        """
        if position is None:  # said once, so that a connection lost before the first costs none
            position = self.status().position + 1
        while True:
            for entry in self._read_entries(position):
                yield entry
                position = entry.position + 1

    def _read_entries(self, position: int) -> Iterator[service.LogEntry]:
        """Those of one stream; while the token has no stream left, those of one page."""
        try:
            yield from self._stream(
                "/v1/events", {"from": position}, service.LogEntry, queues=False
            )
        except Problem as problem:
            if problem.type != NO_STREAM:
                raise
            entries = self.facts(position).entries
            yield from entries
            time.sleep(REPEAT_S if entries else POLL_S)
