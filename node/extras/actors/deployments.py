"""Deploys actors (replicated stateful programs) for the local API, and manages this node's consent
to run the actors of other owners.

A deployment takes several steps. An interrupted deployment resumes when the request is repeated.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress

import msgspec
import trio
from msgspec.structs import replace

from identity.keys import compute_peer_id
from node.extras.actors import schemas
from node.extras.actors.driver import Actors
from node.extras.actors.service import ActorService, check_size, name_holder
from node.pages import cut_page
from node.place import NodeContext
from node.problem import Problem, not_found
from node.services.orders import order, require_rules
from protocols.extras.actors.deployment import NAME_PATTERN, NAME_RULE, PEERS_MAX, Deployment
from protocols.extras.actors.records import ActorProgram
from protocols.ledger.named_rules import SINCE

DEPLOY_S = 40.0
LOOK_S = 0.2
STATUS_S = 3.0
ANYONE = "anyone"


class DeploymentService:
    """Deploys and stops actors (replicated stateful programs), and grants or revokes this node's
    consent to run the actors of other owners.

    Methods may raise `Problem`, and may be cancelled; the conventions of `NodeService` apply.
    """

    def __init__(self, node: NodeContext, actors: Actors, calls: ActorService) -> None:
        self._node = node
        self._actors = actors
        self._calls = calls
        self._me = node.key.public
        self._registry = actors.registry
        self._turns: dict[str, trio.Lock] = defaultdict(trio.Lock)

    async def list(
        self, owner: str | None, limit: int, cursor: str | None
    ) -> schemas.ActorDeployments:
        """List the deployments of `owner`, or by default those that this node owns or hosts."""
        owners = self._registry.list_owners()
        asked = {self._calls.find_peer(owner, "owner")} if owner else owners
        found = [
            each
            for each in self._registry.list_deployments(asked)
            if each.state != "deleted" and (owner or self._me in (each.owner, *each.all_hosts))
        ]
        page, following = cut_page(found, lambda x: x.owner.hex() + x.name, limit, cursor)
        return schemas.ActorDeployments(
            deployments=await self._describe(page),
            hosts_for=_name_peers(sorted(owners - {self._me})),
            next=following,
        )

    async def deploy(self, wanted: schemas.ActorOrder) -> schemas.ActorDeployment:
        require_rules(self._node.main, SINCE.cells, "there are actors")
        if not re.fullmatch(NAME_PATTERN, wanted.name):
            raise Problem(
                "invalid-request",
                f"invalid deployment name {wanted.name!r}: {NAME_RULE}",
                where="name",
            )
        program, methods = await self._try(wanted)
        async with self._turns[wanted.name]:
            plan = self._plan(wanted)
            if plan.state == "new" and not program:
                raise not_found(
                    "deployment", wanted.name, "to create it, also give its file or URL"
                )
            await self._publish(plan)
            with trio.move_on_after(DEPLOY_S) as patience:
                for group in range(plan.groups):
                    await self._settle(plan, group, program)
            if patience.cancelled_caught:
                detail = (
                    f"the actor program {plan.name} is not on its hosts yet:"
                    f" {self._calls.explain_silence(plan)}"
                )
                remedy = "deploy it again when the hosts are running; the deployment resumes"
                raise Problem("no-answer", detail, remedy=remedy, status=504)
            plan = replace(plan, state="running", former=())
            await self._publish(plan)
        return replace((await self._describe([plan]))[0], methods=methods)

    async def stop(self, wanted: schemas.ActorStop) -> schemas.ActorDeployment:
        self._get(wanted.name)
        async with self._turns[wanted.name]:
            found = self._get(wanted.name)
            if wanted.delete or found.state == "new":
                found = replace(self._begin(found.name, found.generation + 1), state="deleted")
            else:
                found = replace(found, state="stopped")
            await self._publish(found)
        return (await self._describe([found]))[0]

    async def consent(self, wanted: schemas.ActorConsent) -> schemas.ActorConsent:
        require_rules(self._node.main, SINCE.cells, "there are actors")
        owner = self._calls.find_peer(wanted.owner, "owner")
        if owner == self._me:
            remedy = "run this command on the other machine, with this node's PeerId"
            raise Problem(
                "invalid-request",
                "the owner that you named is this node, which needs no permission to run its own"
                " actors",
                where="owner",
                remedy=remedy,
            )
        if self._registry.is_willing(self._me, owner) != wanted.is_willing:
            await order(self._node.main, self._registry.make_consent(owner, wanted.is_willing))
        return replace(wanted, owner=compute_peer_id(owner))

    def _get(self, name: str) -> Deployment:
        found = self._registry.find(self._me, name)
        if found is None or found.state == "deleted":
            raise not_found(
                "deployment", name, "`econode actor list` shows this node's deployments"
            )
        return found

    async def _try(self, wanted: schemas.ActorOrder) -> tuple[bytes, tuple[str, ...]]:
        """Load the request's program in a worker as a test; return it encoded, and its methods.

        Both are empty if the request has no program.
        """
        if wanted.source is None and wanted.url is None:
            return b"", ()
        if wanted.source is not None and wanted.url is not None:
            raise Problem(
                "invalid-request", "an actor's program is a file or a URL, not both", where="url"
            )
        source = wanted.source or ""
        url = wanted.url or ""
        given = ActorProgram(source, wanted.file, wanted.class_name, url, is_exact=bool(source))
        program = check_size("the program", msgspec.json.encode(given))
        effect = await self._actors.try_program(wanted.name, program)
        if effect.outcome != "done":
            detail = f"the actor's program is invalid: {effect.value.decode(errors='replace')}"
            where = wanted.url or wanted.file
            raise Problem("invalid-program", detail, where=where, remedy="nothing was deployed")
        return program, msgspec.json.decode(effect.value, type=tuple[str, ...])

    def _begin(self, name: str, generation: int) -> Deployment:
        return Deployment(owner=self._me, name=name, generation=generation, hosts=(self._me,))

    def _plan(self, wanted: schemas.ActorOrder) -> Deployment:
        plan = self._registry.find(self._me, wanted.name) or self._begin(wanted.name, 0)
        hosts = plan.hosts if wanted.hosts is None else self._find_hosts(wanted.hosts)
        groups = wanted.groups or plan.groups
        if plan.state in ("new", "deleted"):  # no state to keep: start a new generation
            generation = plan.generation + 1
            plan = replace(plan, state="new", generation=generation, hosts=hosts, groups=groups)
            # Earlier releases of the node cannot read `is_paid_apart`. So set it only if the
            # committee follows a version of the rules that those releases cannot run anyway.
            if generation > 1 and self._node.main.committee.rules.reserved_cells:
                plan = replace(plan, is_paid_apart=True)
        elif groups != plan.groups:
            detail = (
                "the number of groups into which a deployment's actors are divided cannot change:"
                f" {plan.name} has {plan.groups}"
            )
            raise Problem(
                "invalid-request", detail, where="groups", remedy="deploy under another name"
            )
        else:
            plan = replace(plan, state="running").with_hosts(hosts)
        if len(plan.former) > PEERS_MAX:
            remedy = "deploy it to hosts that it had before"
            raise Problem(
                "no-host",
                "too many hosts are still leaving: nodes that ran these actors before have yet to"
                " hand over their state",
                remedy=remedy,
                status=409,
            )
        if wanted.callers is not None:
            named = self._find_peers([x for x in wanted.callers if x != ANYONE], "callers")
            plan = replace(plan, callers=named, is_open=ANYONE in wanted.callers)
        if wanted.readers is not None:
            plan = replace(plan, readers=self._find_peers(wanted.readers, "readers"))
        if wanted.price is None:
            return plan
        return replace(plan, price=wanted.price)

    def _find_peers(self, texts: Iterable[str], where: str) -> tuple[bytes, ...]:
        return tuple(dict.fromkeys(self._calls.find_peer(text, where) for text in texts))

    def _find_hosts(self, texts: Iterable[str]) -> tuple[bytes, ...]:
        hosts = self._find_peers(texts, "hosts")
        for host in hosts:
            if not self._registry.is_willing(host, self._me):
                raise Problem(
                    "no-host",
                    f"{compute_peer_id(host)} has not agreed to run this node's code",
                    where="hosts",
                    remedy=f"on that machine, run: actor allow {compute_peer_id(self._me)}",
                    status=409,
                )
        return hosts

    async def _publish(self, deployment: Deployment) -> None:
        if deployment != self._registry.find(self._me, deployment.name):
            await order(self._node.main, self._registry.make_deployment(deployment))

    async def _settle(self, plan: Deployment, group: int, program: bytes) -> None:
        """Install the program, if one is given, in one group of the deployment's actors. Then wait
        until that group's state is replicated on the hosts that `plan` names.
        """
        seconds = 2 * DEPLOY_S
        if program:
            await self._calls.ask_group(plan, group, "install", program, seconds=seconds)
        while True:
            _, status = await self._calls.ask_status(plan, group, seconds)
            if status.hosts_version == plan.hosts_version:
                return
            await trio.sleep(LOOK_S)

    async def _describe(self, found: Sequence[Deployment]) -> tuple[schemas.ActorDeployment, ...]:
        groups = {each: [schemas.ActorGroup()] * each.groups for each in found}

        async def ask(each: Deployment, group: int) -> None:
            with suppress(Problem):  # the group is then listed without a holder
                answer, status = await self._calls.ask_status(each, group, STATUS_S)
                groups[each][group] = schemas.ActorGroup(
                    holder=name_holder(answer),
                    fence=answer.fence,
                    program=status.program,
                    copies=_name_peers(host for host in each.hosts if host in status.copies),
                    awake=status.awake,
                    backlog=status.backlog,
                    per_minute=status.per_minute,
                )

        async with trio.open_nursery() as nursery:
            for each in found:
                for group in range(each.groups if each.state == "running" else 0):
                    nursery.start_soon(ask, each, group)
        return tuple(
            schemas.ActorDeployment(
                name=each.name,
                owner=compute_peer_id(each.owner),
                state=each.state,
                hosts=_name_peers(each.hosts),
                leaving=_name_peers(each.former),
                callers=(ANYONE,) if each.is_open else _name_peers(each.callers),
                readers=_name_peers(each.readers),
                price=each.price,
                groups=tuple(groups[each]),
            )
            for each in found
        )


def _name_peers(keys: Iterable[bytes]) -> tuple[str, ...]:
    return tuple(map(compute_peer_id, keys))
