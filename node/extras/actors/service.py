"""Implements the API requests that call, inspect, move and pay for actors (replicated stateful
programs)."""

import secrets
from typing import Any

import msgspec

from crdt.facts import Paid
from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id
from node.extras.actors import schemas
from node.extras.actors.driver import Actors
from node.grants.purse import ASKER
from node.home.names import find_peer_by_name, is_peer_id, read_names
from node.place import NodeContext
from node.problem import Problem, not_found
from node.schemas.operations import Executed
from node.services.orders import order_fact
from protocols.extras.actors.deployment import ActorAddress, Deployment, compute_id, split_address
from protocols.extras.actors.messages import VALUE_BYTES_MAX, ActorAnswer, ActorCall, Verb
from protocols.extras.actors.records import ActorReading, Arguments, GroupStatus
from protocols.ledger.cells.rules import NAMES
from protocols.ledger.operations.cells import Prepay

ASK_S = 20.0


class ActorService:
    """Calls actors (replicated stateful programs), reads their state, moves them between nodes, and
    pays for calls in advance.

    Methods may raise `Problem`, and may be cancelled; the conventions of `NodeService` apply.
    """

    def __init__(self, node: NodeContext, actors: Actors) -> None:
        self._node = node
        self._actors = actors
        self._me = node.key.public

    async def deliver(
        self, verb: Verb, message: schemas.ActorMessage, key: str | None
    ) -> schemas.ActorReply:
        """Call an actor's method, or queue the call.

        A repeat with the same `key` runs only once.
        """
        if message.method.startswith("_") and ASKER.get() is not None:
            raise Problem(
                "not-allowed",
                f"{message.method} is private: only the owner and timers can call such methods",
                where="method",
                remedy="call a method that does not begin with _, or use the owner's api.token",
                status=403,
            )
        found, actor = self._find(message.actor)
        given = Arguments(message.arguments, message.keywords, message.are_words)
        arguments = check_size("the arguments", msgspec.json.encode(given))
        what = (actor.key, verb, message.method, arguments)
        id_ = compute_id(key, *what) if key else secrets.token_bytes(16)
        call = ActorCall(found.name_group(found.find_group(actor.key)), id_, 0, None, *what)
        return _describe(await self._ask(found, call, message.seconds, message.actor))

    async def read(self, address: str) -> schemas.ActorState:
        found, actor = self._find(address)
        answer = await self.ask_group(found, found.find_group(actor.key), "read", key=actor.key)
        told = msgspec.structs.asdict(_decode(answer.value, ActorReading))
        told["state"] = _decode(told["state"], dict)
        told["log"] = tuple(schemas.ActorLine(*line) for line in told["log"])
        return schemas.ActorState(holder=name_holder(answer), fence=answer.fence, **told)

    async def move(self, wanted: schemas.ActorMove) -> schemas.ActorReply:
        found, actor = self._find(wanted.actor)
        group = found.find_group(actor.key)
        answer, status = await self.ask_status(found, group)
        hosts = [host for host in found.hosts if host in status.copies]
        if wanted.to is not None:
            fitting = [host for host in hosts if host == self.find_peer(wanted.to, "to")]
        else:
            after = hosts.index(answer.holder) if answer.holder in hosts else 0
            fitting = [host for host in hosts[after:] + hosts if host != answer.holder]
        if not fitting:
            raise Problem(
                "no-host",
                f"{'that is not a' if wanted.to else 'there is no other'} host of {found.name}"
                " with an up-to-date copy of the actor's state, so the actor cannot move",
                remedy="`econode actor list` shows the hosts; `actor deploy --host` changes them",
                status=409,
            )
        return _describe(await self.ask_group(found, group, "move", fitting[0]))

    async def pay(self, wanted: schemas.ActorPayment) -> Executed:
        found, actor = self._find(wanted.actor)
        if not found.price or self._me in (found.owner, *found.hosts):
            raise Problem(
                "nothing-to-pay",
                "there is nothing to pay: calls to this actor are free for this node",
                status=409,
            )
        if not found.is_open and self._me not in found.callers:
            raise Problem(
                "not-allowed", "this node may not call the actor, even if it pays", status=409
            )
        paid = (self._me, actor.owner)
        return await order_fact(
            self._node.main,
            Prepay(actor.owner, actor.compute_purpose(found), wanted.amount),
            lambda fact: isinstance(fact, Paid) and (fact.account, fact.to) == paid,
        )

    async def ask_status(
        self, found: Deployment, group: int, seconds: float = ASK_S
    ) -> tuple[ActorAnswer, GroupStatus]:
        answer = await self.ask_group(found, group, "status", seconds=seconds)
        return answer, _decode(answer.value, GroupStatus)

    async def ask_group(
        self,
        found: Deployment,
        group: int,
        verb: Verb,
        arguments: bytes = b"",
        *,
        key: str = "",
        seconds: float = ASK_S,
    ) -> ActorAnswer:
        """Send a control request, such as "status" or "move", to the host that runs a group of
        actors. The host answers it without running an actor's method.
        """
        what = (key, verb, "", arguments)
        call = ActorCall(found.name_group(group), secrets.token_bytes(16), 0, None, *what)
        return await self._ask(found, call, seconds, found.name)

    def find_peer(self, text: str, where: str) -> bytes:
        """Resolve a PeerId, `self`, or a name that this node has given to a peer.

        Raises Problem.
        """
        if text == "self":
            return self._me
        cell = self._node.main.chain.state.books.cells.get(self._me, NAMES + text)
        is_name = cell is not None and cell.holder == self._me and not text.startswith("12D3")
        named = cell.value.decode("latin-1").strip() if cell and is_name else None
        chosen = (
            None if is_peer_id(text) else find_peer_by_name(read_names(self._node.home.path), text)
        )
        if named and chosen and named != chosen:
            detail = f"the nickname {text} and the cell {NAMES}{text} name different accounts"
            remedy = f"give the PeerId, or remove one: econode name remove {text}"
            raise Problem("ambiguous", detail, where=where, remedy=remedy)
        try:
            return parse_peer_id(named or chosen or text)
        except InvalidKey:
            raise Problem(
                "invalid-request",
                f"{text[:64]!r} is neither a full PeerId nor a name for one",
                where=where,
                remedy="`econode id` shows it; to name it: econode name set NAME PEERID",
            ) from None

    def _find(self, address: str) -> tuple[Deployment, ActorAddress]:
        try:
            name, key, owner = split_address(address)
        except ValueError as error:
            raise Problem("invalid-request", str(error), where="actor") from None
        actor = ActorAddress(self.find_peer(owner or "self", "actor"), name, key)
        found = self._actors.registry.find(actor.owner, name)
        if found is None or found.state == "deleted":
            raise not_found(
                "actor",
                address,
                "see `econode actor list`; for another node's actors, use NAME@OWNER",
            )
        if found.state != "running":
            how = "stopped" if found.state == "stopped" else "not fully deployed"
            remedy = "its owner starts it with `econode actor deploy`"
            raise Problem(
                "actor-stopped",
                f"the actor cannot be called until its deployment runs: {name} is {how}",
                remedy=remedy,
                status=409,
            )
        return found, actor

    async def _ask(
        self, found: Deployment, call: ActorCall, seconds: float, address: str
    ) -> ActorAnswer:
        answer = await self._actors.ask(found, call, seconds)
        where = f"actor {address}"
        if answer is None:
            raise Problem(
                "no-answer",
                f"the actor gave no answer in {seconds:g} s: {self.explain_silence(found)}",
                where=where,
                remedy="try again; a call with the same Idempotency-Key takes effect once",
                status=504,
            )
        if answer.outcome == "done":
            return answer
        kind, remedy = {
            "failed": (
                "actor-failed",
                "the call changed nothing; `econode actor logs` may have details",
            ),
            "unpaid": ("unpaid", "pay for some calls: econode actor pay ACTOR AMOUNT"),
        }.get(answer.outcome, ("not-allowed", "ask its owner"))
        detail = answer.value[:4_096].decode(errors="replace")
        raise Problem(kind, detail, where=where, remedy=remedy, status=409)

    def explain_silence(self, found: Deployment) -> str:
        linked = {self._me, *(x.peer for x in self._node.transport.links() if x.connected)}
        if away := [compute_peer_id(host) for host in found.all_hosts if host not in linked]:
            return f"no connection to its hosts {', '.join(away)} (the nodes that run the actor)"
        return "the actor is busy, or `econode status` on its hosts shows an alarm"


def check_size(what: str, data: bytes) -> bytes:
    if len(data) > VALUE_BYTES_MAX:
        detail = (
            f"too large for an actor: {what}: {len(data)} bytes, but the limit is {VALUE_BYTES_MAX}"
        )
        raise Problem("too-large", detail, remedy="store large data elsewhere", status=413)
    return data


def name_holder(answer: ActorAnswer) -> str:
    return compute_peer_id(answer.holder) if answer.holder else ""


def _describe(answer: ActorAnswer) -> schemas.ActorReply:
    reply: Any = _decode(answer.value, object)
    return schemas.ActorReply(reply=reply, holder=name_holder(answer), fence=answer.fence)


def _decode[T](data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        detail = f"the answer of the actor's host cannot be read: {error}"
        raise Problem("unexpected-answer", detail, remedy="tell its owner", status=409) from None
