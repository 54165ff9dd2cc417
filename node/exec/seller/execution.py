"""Executes a command whose turn has come: builds its environment, and runs it in a container."""

import errno
import hashlib
import os
import secrets
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from math import inf

import msgspec
import trio

from econode.agents.calling import RunFailed
from econode.exec.formats import messages
from econode.exec.formats.messages import (
    LEFTOVER_NAMES_MAX,
    PRODUCT,
    Conditions,
    Order,
    Outcome,
    PhaseKind,
)
from econode.exec.formats.queue_messages import ArrayMember
from econode.text.quantities import format_count
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.agents.work.context import RunContext
from node.agents.work.guests import NOT_FREE
from node.exec.environments.building import Builder, PreparedEnvironment
from node.exec.environments.processor import digest_features
from node.exec.folders.listing_order import digest_listing_order
from node.exec.queue.attempt import Attempt, Stop
from node.exec.queue.hosted import HostedRun
from node.exec.queue.sale import Sale
from node.exec.queue.store import RunStore
from node.exec.queue.streams import RunStreams
from node.exec.seller.package_layers import add_layers
from node.exec.seller.preparation import CommandFolders, list_variables
from node.exec.seller.rights import LOST_MACHINE, ContainerRights
from node.exec.seller.steps.step_requests import StepServer
from node.exec.seller.storage import CommandStorage
from node.exec.seller.streams import Streams
from node.exec.seller.system_requests import SystemServer
from node.home.folder import SCRATCH_NAME
from node.machine.beat import await_beat
from node.network.router.outside import OutsideWatch
from node.place import NodeContext
from node.sandbox.containers.container import Container, open_container
from node.sandbox.containers.host_programs import find_setsid
from node.sandbox.containers.image_homes import move_home
from node.sandbox.containers.spec import Grants, Mount, Spec
from node.sandbox.containers.stayed_settings import SettingOpened

TOO_LARGE = "the command needs more cores, memory or GPUs than it shares"
_REVOKED = "its owner has withdrawn a right that the command had"
_CONTINUES = "the seller's node has restarted, so the command begins again with its files"
_BEGINS_ANEW = (
    "the seller's node has restarted, so the command begins anew from the files that you sent,"
    " with an empty ~/.cache; any output above is of the lost start"
)
_PORT_POLL_SECONDS = 2.0
_EPHEMERAL_PORTS_FROM = 32_768
"""A program that lets the system choose its port mostly talks to itself."""
_MPI_PORTS = range(1_024, 1_224)
"""Each rank of Open MPI listens on the first free port from 1024."""
_MACHINE_FAULTS = (errno.EIO, errno.ENOSPC, errno.EROFS)
_to_thread = trio.to_thread.run_sync


class CommandRunner:
    """The `QueueRunner` of the feature `queue`."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._executor = node.executor
        self._offers = node.services[SoldCapabilities]
        self._rights = node.services[ContainerRights]
        self._storage = node.services[CommandStorage]
        self._store = node.services[RunStore]
        self._steps = node.services[StepServer]
        self._systems = node.services[SystemServer]
        self.builder = Builder(node.executor, node.home.path, node.config)
        self._grants: dict[Attempt, Grants] = {}
        """The rights with which each run has begun."""

    @property
    def time_limit_s(self) -> float:
        """The owner's limit on a command's run time; 0 if there is none."""
        limits = self._node.config.limits
        return limits.wall_s or limits.command_wall_s

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.builder.run)
            while True:
                await await_beat(1.0)
                for attempt in self._grants:
                    self._stop_if_revoked(attempt)

    def _stop_if_revoked(self, attempt: Attempt) -> None:
        buyer = attempt.run.buyer
        has_grants = self._rights.read_grants(buyer).covers(self._grants[attempt])
        if not (has_grants and self._is_served(buyer)):
            attempt.stop(Stop(_REVOKED), 0)

    def _is_served(self, buyer: bytes) -> bool:
        return self._rights.is_enabled and self._offers.serves_functions(buyer)

    def find_obstacle(self, sale: Sale) -> str | None:
        buyer = sale.call.buyer
        if refusal := self._executor.guests.find_refusal(RunContext(buyer)):
            return f"it waits, since {refusal}"
        if self._rights.obstacle is None or self._rights.awaits_gpu_test(buyer):
            return "the seller tests its containers"
        _, _, gpus = sale.record.needs
        is_granted = gpus and compute_peer_id(buyer) in self._offers.sharing.gpu
        if is_granted and (working := len(self._rights.read_grants(buyer).gpus)) < gpus:
            return f"it waits, since {working} of its {format_count(gpus, 'GPU')} pass their test"
        return self._rights.obstacle[:200] or None

    def find_revocation(self, sale: Sale) -> str | None:
        buyer = sale.call.buyer
        if buyer in self._node.lost_machines:
            return LOST_MACHINE
        if not self._is_served(buyer):
            return _REVOKED
        is_free = not sale.record.terms.rates.per_output
        if is_free and compute_peer_id(buyer) not in self._offers.sharing.free:
            return NOT_FREE
        if self._rights.awaits_gpu_test(buyer):  # the test may yet find its cards
            return None
        # The owner has lowered what the machine shares. Commands that have begun may finish.
        if not (sale.tally().started or self._executor.could_fit(sale.record.needs)):
            return TOO_LARGE
        return None

    async def execute(self, sale: Sale, attempt: Attempt) -> Outcome:
        self._grants[attempt] = self._rights.read_grants(attempt.run.buyer)
        try:
            if (revocation := self.find_revocation(sale)) is not None:
                return Outcome(failure=revocation)
            order = await self._read_order(sale, attempt.run)
            if order.has_terminal and not find_setsid():
                return Outcome(failure="it lacks the program setsid, which a terminal needs")
            if order.idle_s and not (order.is_whole_job and find_setsid()):
                return Outcome(failure="it lacks the program setsid, which a workspace needs")
            attempt.run.record.is_workspace = bool(order.idle_s)
            attempt.time_limit_s = min(order.time_limit_s or inf, self.time_limit_s or inf)
            attempt.is_own_time_limit = attempt.time_limit_s == order.time_limit_s
            return await self._prepare_and_run(sale, attempt, order)
        except InvalidBytes as error:
            return _make_failure(str(getattr(error, "detail", error)))
        except SettingOpened as opened:
            return msgspec.structs.replace(_make_failure(opened.detail), has_met_limit=True)
        except RunFailed as failed:
            # The memory that one input needs says nothing about the next.
            is_memory = failed.reason == "memory"
            attempt.has_fault = not is_memory
            has_met_limit = is_memory and bool(sale.record.needs.memory_bytes)
            return msgspec.structs.replace(
                _make_failure(failed.detail), has_met_limit=has_met_limit
            )
        except OSError as error:
            attempt.has_fault = True
            return _make_failure(
                f"the seller cannot run it: {error.strerror}", error.errno in _MACHINE_FAULTS
            )
        finally:
            del self._grants[attempt]

    async def collect(self, run: HostedRun) -> None:
        space = self._storage.open_space(run.buyer)
        try:
            if run.record.outcome is not None:
                with suppress(OSError, InvalidBytes):  # the buyer then asks, and gets the cause
                    await self._storage.collect(space, run)
        finally:
            if run.checkout is not None:
                with trio.CancelScope(shield=True), suppress(OSError):
                    await _to_thread(space.tidy_after, run)

    async def _read_order(self, sale: Sale, run: HostedRun) -> Order:
        data = await self._store.read(("order", run.buyer, sale.call.id))
        order: Order = messages.decode(data, Order)
        if not order.is_array:
            return order
        data = await self._store.read(("member", run.buyer, run.id))
        member: ArrayMember = messages.decode(data, ArrayMember)
        return msgspec.structs.replace(
            order, argv=member.argv, variables=order.variables | member.variables
        )

    async def _prepare_and_run(self, sale: Sale, attempt: Attempt, order: Order) -> Outcome:
        run = attempt.run
        space = self._storage.open_space(run.buyer)
        run.folder.mkdir(exist_ok=True)
        hold = partial(
            self.builder.hold,
            buyer=run.buyer,
            path=os.fsdecode(order.path),
            report=lambda text, passes: run.set_phase(
                text, PhaseKind.PREPARATION if passes else None
            ),
            warn=run.warn,
            with_credentials=self._grants[attempt].has_index,
        )
        async with hold(order.environment) as environment, hold(order.tools) as tools:
            run.set_phase("it writes the folder", PhaseKind.PREPARATION)
            workspace = CommandFolders(self._storage, space, run, order)
            if run.record.starts and not order.may_retry:
                await workspace.discard_lost_start()
            shared = await workspace.write_files()
            async with (
                self._systems.lend(attempt, order) as system,
                workspace.lend_surroundings(system) as writable,
            ):
                free_bytes = await self._storage.clear_for_outputs(space)
                if not free_bytes:
                    raise OSError(0, "its disk, or the part of it for commands, is full")
                await attempt.turn.wait_until_thawed()
                prepared = environment.add_tools(tools)
                if order.system is not None:
                    prepared = prepared.move_into(order.system)
                spec = self._make_spec(sale, attempt, order, prepared, shared)
                disk_bytes = free_bytes // 2  # results are stored once more
                spec = replace(spec, image=workspace.image, system=system)
                spec = replace(spec, caches=writable, disk_bytes=disk_bytes)
                if order.account is not None and (image := spec.image_tree) is not None:
                    spec = replace(spec, account=order.account)
                    spec, warning = await _to_thread(move_home, spec, image)
                    if warning:
                        run.warn(warning)
                listing = b""
                if order.is_checked:  # the command may change the order
                    trees = [spec.folder, *(mount.source for mount in shared)]
                    listing = await _to_thread(digest_listing_order, trees, spec.scratch.parent)
                async with add_layers(spec, prepared, run.warn) as spec:
                    self._stop_if_revoked(attempt)
                    await self._record_start(run, order, spec)
                    return _add_listing(await self._run_container(attempt, order, spec), listing)

    def _make_spec(
        self,
        sale: Sale,
        attempt: Attempt,
        order: Order,
        prepared: PreparedEnvironment,
        shared: list[Mount],
    ) -> Spec:
        grants = self._grants[attempt]
        limits = self._executor.get_limits(PRODUCT)
        memory_bytes, cores, _ = sale.record.needs
        _, free_cores, _ = self._executor.admission.queue.count_free()
        shared_cores = self._offers.resources.cores
        idle_cores = min(max(0, free_cores), sale.record.width - cores)
        assert attempt.run.checkout is not None
        return Spec(
            argv=[os.fsdecode(word) for word in (*order.entry_point, *order.argv)],
            variables=prepared.variables | list_variables(order, grants.has_network),
            programs=os.fsdecode(order.programs),
            folder=attempt.run.checkout.folder,
            path=os.fsdecode(order.path),
            working_folder=os.fsdecode(order.working_folder),
            umask=order.umask,
            scratch=self._node.home.path / SCRATCH_NAME / secrets.token_hex(8),
            mounts=[*shared, *prepared.mounts, *grants.folders],
            scratch_folders=list(map(os.fsdecode, order.scratch_folders)),
            granted_folders=grants.folders,
            cores=cores + idle_cores if sale.record.borrows else cores,
            borrows_up_to=min(sale.record.width, shared_cores) if sale.record.borrows else 0,
            memory_bytes=memory_bytes or limits.memory_bytes,
            disk_bytes=0,
            has_terminal=order.has_terminal,
            takes_shells=order.is_whole_job and bool(find_setsid()),
            is_workspace=bool(order.idle_s),
            watched_environment=prepared.mounts if order.is_checked else None,
            limits=replace(limits, wall_s=inf),  # the attempt enforces the time limit
            priority=self._executor.guests.priority,
            has_network=grants.has_network,
            list_own_hosts=self._node.services[OutsideWatch].list_own_hosts,
            gpus=self._choose_gpus(attempt, order),
        )

    def _choose_gpus(self, attempt: Attempt, order: Order) -> list[str]:
        granted = self._grants[attempt].gpus
        reserved = self._executor.admission.get_gpus(attempt.claim)
        if reserved:
            usable = sorted(granted & self._rights.find_uuids(reserved))
        else:
            shares = order.gpus is None and self._offers.sharing.gpus_shared
            usable = sorted(granted) if shares else []
        if len(usable) < max(count_promised_gpus(order), bool(reserved)):
            raise RunFailed("crashed", "a GPU has failed its self-test, or is no longer granted")
        return usable

    async def _record_start(self, run: HostedRun, order: Order, spec: Spec) -> None:
        await trio.lowlevel.checkpoint_if_cancelled()
        record = run.record
        if record.starts:
            run.warn(_CONTINUES if order.may_retry else _BEGINS_ANEW)
        # Granted folders are read-only, and a GPU keeps nothing, so these grants allow a repeat.
        is_connected = spec.has_network or order.has_forwarded_ports or order.has_terminal
        record.is_isolated = order.is_detached and not (is_connected or order.idle_s)
        prefix = record.path + b"/"
        targets = (os.fsencode(mount.target) for mount in spec.mounts)
        record.mounted = tuple(x.removeprefix(prefix) for x in targets if x.startswith(prefix))
        record.checkout = spec.folder.name
        await run.record_start()

    async def _run_container(self, attempt: Attempt, order: Order, spec: Spec) -> Outcome:
        run = attempt.run
        turn = attempt.turn
        exit_code = None
        failure = None
        with ExitStack() as cleanup:
            streams = Streams(run, order, spec.disk_bytes, cleanup)
            cleanup.callback(streams.drain)
            if streams.terminal is not None:
                self._node.services[RunStreams].add_terminal(run, streams.terminal)
            async with (
                open_container(spec, *streams.container_fds) as container,
                trio.open_nursery() as nursery,
            ):
                streams.start(nursery)
                if order.is_whole_job:
                    serve = partial(self._steps.serve, run, order, container, streams.outputs)
                    nursery.start_soon(serve, spec.disk_bytes, turn.read_clock_s)
                if order.is_whole_job and not (order.has_forwarded_ports or order.idle_s):
                    nursery.start_soon(_name_first_port, run, container)
                with streams.scope, attempt.control(container):
                    try:
                        exit_code = await container.wait(turn.read_clock_s)
                    except RunFailed as failed:  # the nursery would wrap it
                        failure = failed
                nursery.cancel_scope.cancel()
        if streams.failure:
            raise RunFailed("output", streams.failure)
        if failure is not None:
            raise failure
        if exit_code and container.has_seen_memory_kill():
            run.warn("the seller ran out of memory, and its kernel may have killed a child process")
        names = sorted({name.encode() for name in container.ended_programs})
        outcome = Outcome(
            exit_code,
            conditions=await _describe_conditions(run, order, spec, container),
            ended_programs=tuple(names[:LEFTOVER_NAMES_MAX]),
        )
        if names and not order.is_whole_job:
            run.warn(outcome.describe_ended_programs())
        return outcome


async def _describe_conditions(
    run: HostedRun, order: Order, spec: Spec, container: Container
) -> Conditions | None:
    if container.programs is None:
        return None
    if spec.has_host_system:
        programs = await _to_thread(container.programs.compute_digest)
    elif order.system is not None:  # the included files have its listings
        used = order.included, order.environment, order.tools
        programs = hashlib.sha256(msgspec.msgpack.encode(used)).digest()
    else:
        programs = hashlib.sha256(order.included).digest()
    return Conditions(
        cores=spec.cores,
        processor=digest_features(),
        programs=programs,
        has_grants=bool(spec.has_network or spec.gpus or spec.granted_folders),
        was_disturbed=run.record.starts > 1 or container.has_seen_memory_kill(),
    )


def _add_listing(outcome: Outcome, listing: bytes) -> Outcome:
    if outcome.conditions is None:
        return outcome
    conditions = msgspec.structs.replace(outcome.conditions, listing=listing)
    return msgspec.structs.replace(outcome, conditions=conditions)


def count_promised_gpus(order: Order) -> int:
    """The GPUs without which an order must not run."""
    if order.gpus is not None:
        return order.gpus
    return int(order.revision > 0)  # a stored order of release 0.4.0 could not decline a GPU


async def _name_first_port(run: HostedRun, container: Container) -> None:
    while True:
        await trio.sleep(_PORT_POLL_SECONDS)
        listening = await _to_thread(container.ports.list_listening)
        port = min(listening.difference(_MPI_PORTS), default=_EPHEMERAL_PORTS_FROM)
        if port < _EPHEMERAL_PORTS_FROM:
            job = run.record.job.hex()[:12]
            with suppress(OSError):  # the command's own output reports a full disk
                run.warn(f"to reach the command's port: econode job logs {job} --port {port}")
            return


def _make_failure(text: str, is_lost: bool = False) -> Outcome:
    """An outcome that can be stored, even if the text quotes a buyer's file name."""
    return Outcome(failure=text.encode(errors="replace").decode()[:2_000], is_lost=is_lost)
