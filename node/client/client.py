"""`NodeClient`, the synchronous client of a node's local API, for the commands and the devnet."""

import base64
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from econode.client.caller import REPEAT_S, TOO_MANY_STREAMS
from node.client.auctions import AuctionClient
from node.client.graphs import GraphClient
from node.client.history import HistoryClient
from node.client.http import HttpClient, quote
from node.home.folder import Home
from node.ledger.crossings import routes as crossings_routes
from node.ledger.crossings.schemas import (
    Crossing,
    CrossingRequest,
    Crossings,
    Funding,
    FundingRequest,
)
from node.ledger.evidence import routes as evidence_routes
from node.ledger.evidence.schemas import EvidenceItem, EvidenceList
from node.membership.invitations import routes as invitation_routes
from node.membership.invitations.schemas import InvitationLine
from node.network.data import routes as data_routes
from node.network.data import schemas as service_data
from node.problem import Problem
from node.routes import core as routes
from node.schemas import upgrades as service_upgrades
from node.schemas import views as service_views
from node.schemas.blobs import BlobStored
from node.schemas.capabilities import Capabilities
from node.schemas.committees import Committees, ConsentRequest, FormRequest
from node.schemas.connections import Peers
from node.schemas.credits import Bond, Payments, Stake, Transfer
from node.schemas.log import LogEntry, LogPage
from node.schemas.members import Join, Members
from node.schemas.operations import Accepted, Executed
from node.schemas.status import Status
from node.schemas.task_options import PLAIN, TaskAnswer, TaskOptions
from node.schemas.tasks import Task, TaskBatch, TaskPage, TaskRequest, TasksSubmitted
from node.schemas.tokens import KEPT_NAME, TokenMade
from node.schemas.views import Reputation
from node.tasks import routes as tasks_routes
from node.tasks.schemas import TaskLog

if TYPE_CHECKING:  # only `prove` needs this type
    from econode.formats.subject import Subject


def connect(home: Home, tell: Callable[[str], None] | None = None) -> NodeClient:
    """Connect to the node that runs on `home`. Raises Problem `not-running` if none does.

    `tell` receives notices for the user, which are not part of the responses.
    """
    return NodeClient.connect(home, tell)


POLL_S = 1.0


class NodeClient(HttpClient):
    """Adds methods for the routes that have many callers, or need more than `call(route)`."""

    def status(self) -> Status:
        return self.call(routes.STATUS)

    def peers(self) -> Peers:
        return self.call_pages(routes.PEERS, "peers")

    @property
    def auctions(self) -> AuctionClient:
        return AuctionClient(self)

    @property
    def graphs(self) -> GraphClient:
        return GraphClient(self)

    @property
    def history(self) -> HistoryClient:
        return HistoryClient(self)

    def make_token(
        self,
        name: str,
        may: str,
        limit: int | None = None,
        period: str | None = None,
        duration_ms: int | None = None,
        spaces: tuple[str, ...] = (),
        origins: tuple[str, ...] = (),
    ) -> TokenMade:
        order = {"name": name, "may": may, "limit": limit, "period": period}
        order |= {"duration_ms": duration_ms}
        return self.call(routes.MAKE_TOKEN, order | {"spaces": spaces, "origins": origins})

    def set_kept_token(
        self, limit: int | None, period: str | None, spaces: tuple[str, ...], allow: bool
    ) -> TokenMade:
        order = {"name": KEPT_NAME, "may": "trade", "limit": limit, "period": period}
        kept = "allow" if allow else "change"
        return self.call(routes.MAKE_TOKEN, order | {"spaces": spaces, "kept": kept})

    def make_invitation(
        self,
        credits: int,
        duration_ms: int,
        member: bool = False,
        *,
        seat: bool = True,
        machines: int = 0,
    ) -> InvitationLine:
        order = {"credits": credits, "duration_ms": duration_ms}
        if member:
            order["member"] = True
        if not seat:
            order["seat"] = False
        if machines:
            order["machines"] = machines
        made = self.call(invitation_routes.MAKE, order)
        return self.call(invitation_routes.SHOW, id=made.id)

    def put_blob(self, data: bytes, sealed: bool = False) -> BlobStored:
        """Upload a task's input. With `sealed` it is encrypted for its sellers and checkers."""
        params = {"sealed": "true"} if sealed else {}
        return self.call(routes.PUT_BLOB, data, **params)

    def submit_tasks(
        self,
        tasks: Sequence[TaskRequest],
        budget: int | None = None,
        duration_ms: int | None = None,
        options: TaskOptions = PLAIN,
        paced: bool = False,
        anywhere: bool = False,
    ) -> TasksSubmitted:
        batch = TaskBatch(
            tasks=tuple(tasks), budget=budget, duration_ms=duration_ms, options=options, paced=paced
        )
        submitted = self.call(
            tasks_routes.SUBMIT, batch, **({"anywhere": True} if anywhere else {})
        )
        for note in submitted.notes:
            self._notify_user(note)
        return submitted

    def tasks(
        self, state: str | None = None, limit: int = 100, cursor: str | None = None
    ) -> TaskPage:
        params = {"state": state, "limit": limit, "cursor": cursor}
        return self.call(tasks_routes.LIST, **params)

    def answer_task(self, prefix: str, paid_ppm: int, judged: int = 0) -> Task:
        body = TaskAnswer(paid_ppm=paid_ppm)
        return self.call(tasks_routes.ANSWER, body, prefix=quote(prefix), judged=judged)

    def cancel_task(self, prefix: str) -> Task:
        return self.call(tasks_routes.CANCEL, prefix=quote(prefix))

    def task(self, prefix: str) -> Task:
        return self.call(tasks_routes.SHOW, prefix=quote(prefix))

    def task_log(self, prefix: str, agent: str | None = None, offset: int = 0) -> TaskLog:
        return self.call(tasks_routes.LOGS, prefix=quote(prefix), agent=agent, offset=offset)

    def result(self, prefix: str) -> bytes:
        return self.call(tasks_routes.RESULT, prefix=quote(prefix))

    def watch_views(self) -> Iterator[tuple[int, bytes]]:
        """Yield (log position, Yjs v1 update) forever: the whole computed state, then its changes.

        After a lost connection, the whole state is sent again. Raises Problem as `events` does.
        """
        while True:
            for event in self._stream(routes.WATCH_VIEWS.path, {}, service_views.ViewsUpdate):
                yield event.position, base64.b64decode(event.update)

    def stake(self, account: str | None = None) -> Stake:
        return self.call_pages(routes.STAKE, "accounts", account=account)

    def transfer(self, to: str, amount: int) -> Executed:
        body = Transfer(to=to, amount=amount)
        return self.call(routes.TRANSFER, body)

    def pay_all(self, payments: Mapping[str, int]) -> Executed:
        """Pay several accounts atomically. `payments` maps PeerIds to amounts."""
        transfers = tuple(Transfer(to=to, amount=amount) for to, amount in payments.items())
        return self.call(routes.PAY_ALL, Payments(payments=transfers))

    def export(self, to: str, amount: int, to_committee: str) -> Crossing:
        body = CrossingRequest(to=to, amount=amount, to_committee=to_committee)
        return self.call(crossings_routes.EXPORT, body)

    def crossing(self, operation: str) -> Crossing:
        return self.call(crossings_routes.CROSSING, operation=quote(operation))

    def fund_tasks(
        self,
        tasks: Sequence[TaskRequest],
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
        return self.call(crossings_routes.FUND, body)

    def funding(self, prefix: str) -> Funding:
        return self.call(crossings_routes.FUNDING, prefix=quote(prefix))

    def crossings(self) -> Crossings:
        return self.call_pages(crossings_routes.CROSSINGS, "crossings")

    def bond(self, amount: int) -> Executed:
        return self.call(routes.BOND, Bond(amount=amount))

    def members(self) -> Members:
        return self.call_pages(routes.MEMBERS, "members")

    def join_committee(self, bond: int | None = None, replaces: str | None = None) -> Executed:
        body = Join(bond=bond, replaces=replaces)
        return self.call(routes.JOIN, body)

    def upgrades(self) -> service_upgrades.Upgrades:
        return self.call(routes.UPGRADES)

    def consent_upgrade(self, version: int) -> Executed:
        body = service_upgrades.UpgradeRequest(semantics=version)
        return self.call(routes.CONSENT_UPGRADE, body)

    def reputation(self, agent: str | None = None, limit: int | None = None) -> Reputation:
        params = {"agent": agent, "limit": limit}
        return self.call(routes.REPUTATION, **params)

    def explain(self, agent: str, snapshots: int = 10) -> service_views.Explanation:
        params = {"agent": agent, "snapshots": snapshots}
        return self.call(routes.EXPLAIN_REPUTATION, **params)

    def capabilities(self) -> Capabilities:
        return self.call_pages(routes.CAPABILITIES, "capabilities")

    def set_data(self, namespace: str, key: str, value: bytes | None) -> service_data.DataWritten:
        """Set one of this node's values of application data; None removes it."""
        route = data_routes.REMOVE if value is None else data_routes.SET
        return self.call(route, value, namespace=namespace, key=key)

    def get_data(
        self, namespace: str, key: str, peer: str | None = None, cursor: str | None = None
    ) -> service_data.DataPage:
        params = {"namespace": namespace, "key": key, "peer": peer, "cursor": cursor}
        return self.call(data_routes.GET, **params)

    def list_data(
        self,
        namespace: str,
        peer: str | None = None,
        cursor: str | None = None,
        limit: int = 100,
    ) -> service_data.DataKeys:
        params = {"namespace": namespace, "peer": peer, "cursor": cursor, "limit": limit}
        return self.call(data_routes.LIST, **params)

    def watch_data(
        self, namespace: str, key: str, peer: str | None = None, wildcard: bool = False
    ) -> Iterator[service_data.DataChange]:
        """Yield a key's current values, then a `ready` marker, then its changes, forever.

        After a lost connection, yields the changes that were missed, then another `ready`. Raises
        Problem as `events` does.
        """
        params = {"namespace": namespace, "key": key, "peer": peer, "wildcard": wildcard or None}
        shown: dict[str, service_data.DataValue] = {}
        while True:
            changes = self._stream(data_routes.WATCH.path, params, service_data.DataChange)
            yield from service_data.sift_changes(changes, shown)

    def facts(self, position: int = 0, limit: int = 100) -> LogPage:
        params = {"from": position, "limit": limit}
        return self.call(routes.FACTS, **params)

    def committees(self) -> Committees:
        return self.call_pages(routes.COMMITTEES, "committees")

    def form_committee(
        self, name: str, members: Sequence[str], bond: int, free: int, duration_ms: int
    ) -> Executed:
        body = FormRequest(
            name=name, members=tuple(members), bond=bond, free=free, duration_ms=duration_ms
        )
        return self.call(routes.FORM_COMMITTEE, body)

    def consent_committee(self, committee: str) -> Executed:
        """Agree to be a member of a proposed committee. `committee` is the proposal's id."""
        body = ConsentRequest(committee=committee)
        return self.call(routes.CONSENT_COMMITTEE, body)

    def list_evidence(self, limit: int = 100) -> EvidenceList:
        return self.call(evidence_routes.LIST, limit=limit)

    def show_evidence(self, prefix: str) -> EvidenceItem:
        return self.call(evidence_routes.SHOW, prefix=quote(prefix))

    def get_evidence_file(self, prefix: str) -> bytes:
        return self.call(evidence_routes.FILE, prefix=quote(prefix))

    def submit_evidence(self, data: bytes, committee: str | None = None) -> EvidenceItem:
        """Submit the bytes of an evidence file, a proof that an account has misbehaved.

        If several committees could punish the offender, `committee` chooses one.
        """
        return self.call(evidence_routes.SUBMIT, data, order_in=committee)

    def submit_operation(self, statement: bytes) -> Accepted:
        return self.call(routes.SUBMIT_OPERATION, statement)

    def prove(self, about: Subject, name: str) -> bytes:
        """Fetch the certified record `name` with its proof.

        Returns the bytes of a `node.ledger.audit.proven.Proven`.
        """
        from econode.async_node import SUBJECTS
        from econode.client.cell import split_owner

        path, parameter = SUBJECTS[about]
        if about == "cell":
            return self.ask_bytes(path, proof=True, **split_owner(name))
        if parameter is not None:
            return self.ask_bytes(path, proof=True, **{parameter: name})
        return self.ask_bytes(path.format(quote(name)) if "{}" in path else path, proof=True)

    def shutdown(self) -> None:
        self._send("POST", routes.SHUTDOWN.path, {})

    def events(self, position: int | None = None) -> Iterator[LogEntry]:
        """Yield the entries of the committee's log from `position` on, as they are made, forever.

        A connection that broke is opened again after the last entry seen. Raises Problem
        `not-running` when the node is gone.
        """
        if position is None:  # fixed now, so that an early reconnection misses no entry
            position = self.status().position + 1
        while True:
            for entry in self._read_entries(position):
                yield entry
                position = entry.position + 1

    def _read_entries(self, position: int) -> Iterator[LogEntry]:
        """Yield the log entries of one event stream.

        If this token may open no further stream, yield one page of entries instead.
        """
        try:
            yield from self._stream(
                routes.WATCH_LOG.path, {"from": position}, LogEntry, queues=False
            )
        except Problem as problem:
            if problem.type != TOO_MANY_STREAMS:
                raise
            entries = self.facts(position).entries
            yield from entries
            time.sleep(REPEAT_S if entries else POLL_S)
