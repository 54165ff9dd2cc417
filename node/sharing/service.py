"""Applies the owner's settings for sharing this machine (pauses, hours, limits and blocked
accounts) to the running node."""

import logging
import time
from datetime import datetime

import trio
from msgspec.structs import replace

from econode.schemas.peers import Reason
from econode.schemas.sharing import SharingState
from identity.keys import parse_peer_id
from node.agents.capabilities import SoldCapabilities
from node.agents.lone_seller import add_accepted_native
from node.agents.work.guests import Visit
from node.agents.work.limits import count_workers
from node.functions.pythons.service import OtherPythons
from node.home import config_sharing
from node.home.config import Config
from node.home.config_edits import set_keys
from node.home.config_file import load_config
from node.logger.lines import about
from node.machine.beat import await_beat
from node.membership.machines.book import MachineBook, RosterListener
from node.membership.machines.rights import apply_roster
from node.native.fitness import recheck_fitness
from node.native.promise import TARGET
from node.place import NodeContext
from node.problem import Problem
from node.services.avoided import AvoidanceListener
from node.services.readers import Readers
from node.sharing import unconfirmed
from node.sharing.blocking import AccountBlocks
from node.sharing.schedule import find_absence, is_paused, read_on_battery
from node.sharing.schemas import PauseOrder

logger = logging.getLogger("econode.agent")

_POLL_SECONDS = 1.0
_ENDED = "its owner no longer sells this to the account"
_SWITCHES = (
    "functions",
    "paused",
    "resume_at",
    "blocked",
    "blocked_with_invited",
    "commands",
    "trusted",
    "avoided",
    *config_sharing.GRANT_KEYS,
    "folders",
)
_AGENT_KEYS = ("workers", "cores", "memory_bytes")


class SharingService(RosterListener):
    """Keeps this node's offers, and the tasks that it runs for others, within the owner's current
    settings.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._blocking = node.services[AccountBlocks]
        self._guests = node.executor.guests
        self._settings = node.config
        self._stored: Config | None = None
        """config.toml as it was last read. It shows which keys have changed at a reload, so that a
        value given as a flag of `econode start` stays in force until its key is edited.
        """
        self._applied: config_sharing.SharingConfig | None = None
        self._is_on_battery = False
        self._lock = trio.Lock()
        self._offers.is_blocked = self._blocking.is_blocked
        self._guests.owner = node.key.public
        self._guests.configure(node.config)
        self._is_unconfirmed = node.home.unconfirmed_path.exists()
        self._machines = node.services[MachineBook]
        node.avoided = frozenset(map(parse_peer_id, node.config.sharing.avoided))

    def follow_roster(self) -> None:
        self._apply_rights()

    async def load(self) -> None:
        if self._node.home.config_path.exists():
            # Read the file again: the owner may have paused sharing or blocked an account while the
            # node was starting.
            self._stored = await trio.to_thread.run_sync(load_config, self._node.home.config_path)
            self._settings = self._merge(self._stored)
        self._is_unconfirmed = self._node.home.unconfirmed_path.exists()
        if not self._settings.sharing.functions:
            await self._offers.switch_functions(())
        await self._follow_schedule()

    async def run(self) -> None:
        while True:
            await await_beat(_POLL_SECONDS)
            await self._follow_schedule()

    def list_warnings(self) -> list[str]:
        return [unconfirmed.NOTICE] if self._is_unconfirmed else []

    def describe(self) -> SharingState:
        settings = self._settings
        resources = self._offers.resources
        is_idle = settings.sharing.priority == "idle"
        total_bytes = resources.memory_total_bytes
        return SharingState(
            functions=self._offers.offers_functions(),
            absence=self._offers.suspension_reason,
            priority=settings.sharing.priority,
            cores=min(count_workers(settings), resources.cores),
            memory_bytes=settings.agent.memory_bytes
            or (max(total_bytes // 2, resources.memory_bytes) if is_idle else total_bytes),
            hours=settings.sharing.hours,
            on_battery=settings.sharing.on_battery,
            paused=is_paused(settings.sharing, datetime.now()),
        )

    async def set_pause(self, order: PauseOrder) -> None:
        """Store a pause or its end in config.toml, and apply it. Raises Problem."""
        if order.duration_ms and not order.paused:
            detail = f"expected no duration for resuming, got {order.duration_ms} ms"
            raise Problem("invalid-request", detail, where="duration_ms", remedy="leave it out")
        resume_at = round(time.time() + order.duration_ms / 1_000) if order.duration_ms else 0
        changes = {("sharing", "paused"): order.paused, ("sharing", "resume_at"): resume_at}
        # If the client hangs up, the file and the running node must still agree.
        with trio.CancelScope(shield=True):
            async with self._lock:
                await trio.to_thread.run_sync(set_keys, self._node.home.config_path, changes)
                sharing = replace(self._settings.sharing, paused=order.paused, resume_at=resume_at)
                self._settings = replace(self._settings, sharing=sharing)
        await self._follow_schedule()

    async def reload(self) -> None:
        """Apply config.toml's settings for sharing. Raises Problem."""
        async with self._lock:
            stored = await trio.to_thread.run_sync(load_config, self._node.home.config_path)
            before = self._settings
            self._settings = self._merge(stored)
            self._stored = stored
            self._is_unconfirmed = self._node.home.unconfirmed_path.exists()
            await self._follow_schedule()
            while self._settings.sharing.blocked_with_invited and await self._blocking.trace_new():
                pass
            self._guests.hand_back(
                _ENDED, lambda visit: self._blocking.is_blocked(visit.context.buyer)
            )
            await self._switch_functions(stored)
            if _read_sizes(before) != _read_sizes(self._settings):
                self._offers.resize(self._settings)
                await self._node.executor.resize(self._settings)

    def _merge(self, stored: Config) -> Config:
        """Return the current settings, updated from the file's content `stored`.

        The keys in `_SWITCHES` always come from the file. Other keys do only if they were edited
        since the last read, so that flags given at startup stay in force.
        """

        def list_changes(section: str, keys: tuple[str, ...]) -> dict[str, object]:
            old = getattr(self._stored or self._settings, section)
            new = getattr(stored, section)
            changed = (
                key for key in keys if key in _SWITCHES or getattr(new, key) != getattr(old, key)
            )
            return {key: getattr(new, key) for key in changed}

        current = self._settings
        sharing = replace(
            current.sharing, **list_changes("sharing", current.sharing.__struct_fields__)
        )
        agent = replace(current.agent, **list_changes("agent", _AGENT_KEYS))
        return replace(current, sharing=sharing, agent=agent)

    async def _switch_functions(self, stored: Config) -> None:
        """Start or stop offering Python functions, as config.toml says. Raises Problem if this
        machine cannot run them."""
        entries = [
            entry for entry in add_accepted_native(stored).capability if entry.target == TARGET
        ]
        if not (self._settings.agent.enabled and self._settings.sharing.functions):
            entries = []
        if entries and not self._offers.offers_functions():
            programs = any(entry.programs for entry in entries)
            await trio.to_thread.run_sync(recheck_fitness, self._node.home.path, programs)
        had_functions = self._offers.offers_functions()
        await self._offers.switch_functions(entries)
        if had_functions and not entries:
            self._guests.hand_back(_ENDED, lambda visit: self._offers.is_function(visit.capability))
            await self._node.executor.end_idle_processes()
        self._guests.hand_back(_ENDED, self._is_unserved_function)
        self._node.services[OtherPythons].configure(stored)

    def _is_unserved_function(self, visit: Visit) -> bool:
        is_function = self._offers.is_function(visit.capability)
        return is_function and not self._offers.serves(visit.capability, visit.context.buyer)

    def _apply_rights(self) -> None:
        node = self._node
        offers = self._offers
        me = node.key.public
        roster = self._machines.roster
        sharing = apply_roster(self._settings.sharing, roster, me)
        node.own_machines = self._machines.others
        node.lost_machines = frozenset(roster.removed if roster else ()) - {me}
        if self._is_unconfirmed:
            sharing = unconfirmed.suspend_rights(self._stored or self._settings, sharing, me)
            node.lost_machines |= node.own_machines
            node.own_machines = frozenset()
        if sharing != self._applied:
            self._applied = offers.sharing = sharing
            self._blocking.configure(sharing)
            node.avoided = frozenset(map(parse_peer_id, sharing.avoided))
            self._guests.set_free_buyers(frozenset(map(parse_peer_id, sharing.free)))
        if removed := offers.own_machines - node.own_machines:
            self._guests.hand_back(_ENDED, lambda visit: visit.context.buyer in removed)
        offers.own_machines = node.own_machines
        named: dict[bytes, Reason] = {
            **dict.fromkeys(map(parse_peer_id, node.config.calls.sellers), "seller"),
            **dict.fromkeys(map(parse_peer_id, sharing.trusted), "trusted"),
            **dict.fromkeys(node.own_machines, "own"),
        }
        node.services[Readers].follow_settings(named, barred=node.lost_machines)
        if node.avoided:
            for listener in node.services.list_of(AvoidanceListener):
                listener.leave_avoided()

    async def _follow_schedule(self) -> None:
        self._apply_rights()
        if not self._settings.sharing.on_battery:
            self._is_on_battery = bool(await trio.to_thread.run_sync(read_on_battery))
        absence = find_absence(self._settings.sharing, datetime.now(), self._is_on_battery)
        if absence == self._offers.suspension_reason:
            return
        logger.info("sharing is %s", absence or "on again", extra=about("sharing_changed"))
        self._offers.suspension_reason = absence
        self._offers.note_change()
        if absence:
            # Buyers learn only that sharing is paused. The reason is private to the owner.
            self._guests.pause("its owner has paused sharing")
            await self._node.executor.end_idle_processes()
        else:
            self._guests.resume()


def _read_sizes(settings: Config) -> tuple[object, ...]:
    return settings.sharing.priority, *(getattr(settings.agent, key) for key in _AGENT_KEYS)
