"""Sells commands: runs each in a container, on the terms on which this node sells functions."""

import os
import secrets
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from pathlib import Path

import trio

from crdt.facts.resources import Needs
from crdt.facts.tasks import TaskTerms
from econode.formats.direct_packs import decode_input
from econode.formats.pack_format import InvalidPack
from econode.project.secret_folders import is_in_key_folder
from econode.selling.calling import RunFailed
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.agents.offers import Offers
from node.containers import fitness
from node.containers.container import open_container
from node.containers.spec import Grants, Mount, Spec, find_mount_obstacle
from node.environments.building import Builder, PreparedEnvironment
from node.features.calls.wares import CallFailed, Ware, Wares, Work
from node.features.programs.function_sandbox import FunctionContainers
from node.features.programs.hosted import HostedCommand, Record
from node.features.programs.storage import COMMANDS_MAX, CommandStorage, Space
from node.features.programs.streams import Streams
from node.features.programs.workspace import Workspace, list_variables
from node.features.router.outside import OutsideWatch
from node.home.folder import SCRATCH_NAME
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms, read_elapsed_ms
from node.machine.turn import Turn
from node.native.anonymous_index import REMEDY
from node.place import NodeContext
from node.work.context import RunContext
from node.work.guests import Visit
from node.work.runners.native import find_native
from protocols.calls.rates import Rates
from protocols.calls.timed import TimeMeter
from protocols.programs import messages
from protocols.programs.messages import WARE, Order, Outcome

LOST_MACHINE = "it no longer counts this machine as one of its owner's"
_NOT_AGREED = "its owner has not agreed to run commands, and can by `econode share --commands`"
_RETEST_SECONDS = 60.0
_to_thread = trio.to_thread.run_sync


@dataclass(slots=True, eq=False)
class _Sale:
    buyer: bytes
    order: Order
    needs: Needs
    limit_s: float
    turn: Turn
    visit: Visit
    grants: Grants
    space: Space
    command: HostedCommand


class _CommandWare:
    name = "commands"

    def __init__(self, functions: Ware, cores: int, run: Callable[[Work], Awaitable[None]]) -> None:
        self.rates = Rates(0, 0, functions.rates.per_output)
        self.jobs = min(functions.jobs, cores)
        self.serves = functions.serves
        self._run = run

    def make_meter(self, data: bytes) -> TimeMeter:
        return TimeMeter(data, read_elapsed_ms)

    async def run(self, work: Work) -> None:
        await self._run(work)


class CommandSales:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._executor = node.executor
        self._offers = node.services[Offers]
        self._storage = node.services[CommandStorage]
        self._outside = node.services[OutsideWatch]
        self._scratch = node.home.path / SCRATCH_NAME
        self.builder = Builder(node.executor, node.home.path, node.config)
        self._obstacle: str | None = None
        """Why containers do not work here; empty if they do, and None before the first test."""
        self._tested_at = -inf
        self._gpus: list[str] | None = None
        self._sales: set[_Sale] = set()
        node.services[Wares].derived[WARE] = self._make_ware
        self._native = find_native(node.executor.list_runners())
        self._native.find_containers = self._find_containers
        self._native.has_index_grant = self._has_index_grant

    @property
    def _has_working_containers(self) -> bool:
        return self._obstacle == ""

    @property
    def _is_enabled(self) -> bool:
        return self._offers.sharing.commands == "on" and self._offers.offers_functions()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.builder.run)
            while True:
                await self._test_containers()
                for sale in self._sales:
                    self._end_if_revoked(sale)
                self._native.end_revoked_calls()
                await await_beat(1.0)

    def _end_if_revoked(self, sale: _Sale) -> None:
        is_served = self._is_enabled and self._offers.serves_functions(sale.buyer)
        if not (is_served and self.read_grants(sale.buyer).covers(sale.grants)):
            sale.visit.ended_by = "its owner has withdrawn a right that the command had"
            sale.visit.scope.cancel()

    async def _test_containers(self) -> None:
        is_due = (
            not self._has_working_containers
            and trio.current_time() > self._tested_at + _RETEST_SECONDS
        )
        if self._is_enabled and is_due:
            self._obstacle = await fitness.find_obstacle(self._scratch)
            self._tested_at = trio.current_time()
        if self._has_working_containers and self._gpus is None and self._offers.sharing.gpu:
            self._gpus = await fitness.list_working_gpus(self._scratch)

    def list_warnings(self) -> Iterator[str]:
        sharing = self._offers.sharing
        if self._is_enabled and self._obstacle:
            yield f"this machine runs no commands for others: {self._obstacle}"
        if sharing.gpu and self._gpus == []:
            yield "no GPU has passed the self-test, so none is granted; see `econode doctor`"
        for grant in sharing.folders:
            peer = grant.partition(":")[0]
            folder = Path(grant.partition("=")[2])
            if is_in_key_folder(folder):
                yield f"a buyer can read the keys in {folder}; run `econode peers --revoke {peer}`"
        is_index_granted = bool(sharing.index) or sharing.index_for_all
        is_index_closed = self._native.environments.has_private_mirror and not is_index_granted
        if is_index_closed and self._offers.offers_functions():
            yield f"buyers get no packages, since this machine's index needs credentials; {REMEDY}"

    def _make_ware(self, functions: Ware) -> Ware | str:
        if not self._is_enabled:
            return _NOT_AGREED
        return self._obstacle or _CommandWare(functions, self._offers.resources.cores, self._sell)

    def _find_containers(self, buyer: bytes) -> FunctionContainers | None:
        read_grants = partial(self._find_function_grants, buyer)
        grants = read_grants()
        if grants is None:
            return None
        return FunctionContainers(grants, read_grants, self._outside.list_own_hosts)

    def _find_function_grants(self, buyer: bytes) -> Grants | None:
        has_containers = self._has_working_containers and self._offers.sharing.commands == "on"
        return self.read_grants(buyer) if has_containers else None

    def read_grants(self, buyer: bytes) -> Grants:
        sharing = self._offers.sharing
        peer = compute_peer_id(buyer)
        shared_folders = sharing.list_folders(peer).items()
        working_gpus = self._gpus or []
        return Grants(
            frozenset(Mount(Path(folder), f"/shared/{name}") for name, folder in shared_folders),
            peer in sharing.network,
            frozenset(working_gpus if peer in sharing.gpu else ()),
            self._has_index_grant(buyer),
        )

    def _has_index_grant(self, buyer: bytes) -> bool:
        sharing = self._offers.sharing
        if sharing.index_for_all or buyer == self._node.key.public:
            return True
        return bool(buyer and sharing.index) and compute_peer_id(buyer) in sharing.index

    # --- one command ------------------------------------------------------------------------------

    async def _sell(self, work: Work) -> None:
        try:
            space = self._storage.open_space(work.buyer)
            if len(space.commands) >= COMMANDS_MAX:
                await space.drop_commands(fetched_too=True)
            if work.run not in space.commands:  # else a restart has made the buyer send it again
                await self._host(self._accept(work, space))
        except OSError as error:
            raise CallFailed("failed", f"its disk cannot be used: {error.strerror}") from None
        command = space.commands.get(work.run)
        outcome = command.record.outcome if command else None
        await work.emit(messages.encode(outcome or Outcome(failure="it was cancelled")))

    def _accept(self, work: Work, space: Space) -> _Sale:
        try:
            head, (item,) = decode_input(work.data)
            order: Order = messages.decode(item, Order)
        except (InvalidPack, InvalidBytes, ValueError) as error:
            raise CallFailed("rejected", str(error), "InvalidOrder") from None
        needs = Needs(head.memory_bytes, max(1, head.cores))
        turn = Turn(work.limit_ms / 1_000)
        turn.may_freeze = True
        context = RunContext(work.buyer, TaskTerms(needs=needs), turn=turn)
        guests = self._executor.guests
        if refusal := self._find_refusal(work, order, needs) or guests.find_refusal(context):
            raise CallFailed("failed", refusal)
        record = Record(order.job, order.path, order.manifests, included=order.included)
        command = HostedCommand(space.folder / "runs" / work.run.hex(), record)
        command.folder.mkdir(exist_ok=True)
        command.turn = work.turn = turn
        command.is_paid = work.is_paid
        space.commands[work.run] = command
        work.data = b""  # frees memory: `is_paid` keeps `work` alive for a week
        visit = Visit(context, WARE, is_repeatable=False)
        grants = self.read_grants(work.buyer)
        return _Sale(
            work.buyer, order, needs, work.limit_ms / 1_000, turn, visit, grants, space, command
        )

    def _find_refusal(self, work: Work, order: Order, needs: Needs) -> str:
        if work.buyer in self._node.lost_machines:
            return LOST_MACHINE
        if not work.run or len(order.job) != 32:
            return "the command has no id"
        if len(self._storage.open_space(work.buyer).commands) >= COMMANDS_MAX:
            return f"it keeps {COMMANDS_MAX} commands of this account that were never fetched"
        workers = self._executor.get_load(WARE).workers
        if needs.cores > workers or not self._offers.resources.meets(needs):
            return "the command needs more cores or memory than it shares"
        return find_mount_obstacle(os.fsdecode(order.path))

    async def _host(self, sale: _Sale) -> None:
        command = sale.command
        outcome = Outcome(failure="it was cancelled, or the seller's node has stopped")
        self._sales.add(sale)
        try:
            with self._executor.guests.receive(sale.visit):
                outcome = await self._run(sale)
            if sale.visit.ended_by:
                outcome = Outcome(failure=sale.visit.ended_by)
            command.record.outcome = outcome
            command.record.ended_ms = read_clock_ms()
            with suppress(OSError, InvalidBytes):  # the buyer then asks, and gets the cause
                await self._storage.collect(sale.space, command)
        finally:
            self._sales.remove(sale)
            command.record.outcome = command.record.outcome or outcome
            command.record.ended_ms = read_clock_ms()
            command.is_over = True
            command.notify_change()
            with suppress(OSError):  # after a restart it then counts as lost, with its files
                (command.folder / "input").unlink(missing_ok=True)
                command.input_bytes = 0
                if command.record.outcome.changes is None:
                    with trio.CancelScope(shield=True):
                        await _to_thread(sale.space.tidy_after, command)

    async def _run(self, sale: _Sale) -> Outcome:
        order = sale.order
        command = sale.command
        path = os.fsdecode(order.path)
        hold = partial(
            self.builder.hold,
            buyer=sale.buyer,
            path=path,
            report=command.set_phase,
            warn=command.warn,
            with_credentials=sale.grants.has_index,
        )
        try:
            async with hold(order.environment) as environment, hold(order.tools) as tools:
                prepared = environment.add_tools(tools)
                command.set_phase("it waits for free cores")
                async with self._executor.occupy(sale.needs):
                    command.set_phase("it writes the folder")
                    workspace = Workspace(self._storage, sale.space, command, order)
                    shared = await workspace.write_files()
                    async with workspace.lend_surroundings() as writable:
                        spec = await self._prepare_container_spec(sale, prepared, shared)
                        await sale.turn.wait_until_thawed()
                        self._end_if_revoked(sale)
                        return await self._run_container(sale, replace(spec, caches=writable))
        except (RunFailed, InvalidBytes) as error:
            return Outcome(failure=str(getattr(error, "detail", error))[:2_000])
        except OSError as error:
            return Outcome(failure=f"the seller cannot run it: {error.strerror}")

    async def _prepare_container_spec(
        self, sale: _Sale, prepared: PreparedEnvironment, shared: list[Mount]
    ) -> Spec:
        order = sale.order
        command = sale.command
        mounts = [*shared, *prepared.mounts, *sale.grants.folders]
        assert command.checkout is not None
        prefix = order.path + b"/"
        targets = (os.fsencode(mount.target) for mount in mounts)
        command.record.mounted = tuple(
            target.removeprefix(prefix) for target in targets if target.startswith(prefix)
        )
        command.record.checkout = command.checkout.folder.name
        await _to_thread(command.save)
        free_bytes = await self._storage.clear_for_outputs(sale.space)
        limits = self._executor.get_limits(WARE)
        return Spec(
            argv=[os.fsdecode(word) for word in order.argv],
            variables=prepared.variables | list_variables(order, sale.grants.has_network),
            folder=command.checkout.folder,
            path=os.fsdecode(order.path),
            working_folder=os.fsdecode(order.working_folder),
            umask=order.umask,
            scratch=self._scratch / secrets.token_hex(8),
            mounts=mounts,
            granted_folders=sale.grants.folders,
            cores=sale.needs.cores,
            memory_bytes=sale.needs.memory_bytes or limits.memory_bytes,
            disk_bytes=free_bytes // 2,  # results are stored once more
            limits=replace(limits, wall_s=min(limits.wall_s, sale.limit_s)),
            priority=self._executor.guests.priority,
            has_network=sale.grants.has_network,
            list_own_hosts=self._outside.list_own_hosts,
            gpus=sorted(sale.grants.gpus),
        )

    async def _run_container(self, sale: _Sale, spec: Spec) -> Outcome:
        command = sale.command
        turn = sale.turn
        outcome = Outcome()
        with ExitStack() as cleanup:
            streams = Streams(command, sale.order, spec.disk_bytes, cleanup)
            cleanup.callback(streams.drain)
            cleanup.callback(setattr, command, "container", None)
            async with (
                open_container(spec, *streams.container_fds) as container,
                trio.open_nursery() as nursery,
            ):
                command.container = container
                command.set_phase("")
                streams.start(nursery)
                with (
                    streams.scope,
                    turn.control(container.set_frozen),
                    turn.measure(),
                    self._executor.guests.watch(
                        sale.visit, container.pid, lambda: container.memory_bytes
                    ),
                ):
                    try:
                        outcome = Outcome(await container.wait(turn.read_clock_s))
                    except RunFailed as failed:
                        outcome = Outcome(failure=failed.detail[:2_000])
                nursery.cancel_scope.cancel()
        return Outcome(failure=streams.failure) if streams.failure else outcome
