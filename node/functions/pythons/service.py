"""Repeats the node's offer of `native` (the capability that runs Python functions) for each other
version of Python that passes the sandbox's test.

Installed versions are offered soon after the start. Another version is downloaded when a buyer that
this node serves publishes a wish for it: a public notice of demand.
"""

import logging
from collections.abc import Iterator
from math import inf

import trio
from msgspec.structs import asdict

from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.machine.package_index import PYTHON, PYTHONS
from econode.runtime.function_call import ACCEPTED_CAPABILITY
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities, is_involved
from node.home.capability import OtherPython, make_spec
from node.home.config import CapabilityConfig, Config
from node.home.folder import NATIVE_NAME
from node.logger.lines import about
from node.machine.beat import await_beat
from node.native import promise as native
from node.native.fitness import try_sandbox
from node.place import NodeContext
from node.sandbox.folders import Unmeasurable
from node.sandbox.packages import python_downloads
from node.sandbox.packages.interpreters import Interpreter, find_installed
from node.tasks.wishes.board import get_free_credits, read_wishes
from node.text.redact import hide_secrets
from protocols.agents.strategies import compute_ask
from protocols.tasks.wishes import find_objection

logger = logging.getLogger("econode.agent")

_POLL_SECONDS = 1.0
_RETRY_SECONDS = 60.0
"""After a failed attempt to get a version, wishes for it are ignored for this long."""


def _list_entries(config: Config) -> list[CapabilityConfig]:
    """The entries of config.toml that offer `native` or its unchecked variant. Entries with a
    specification of the owner's own are left out: they are different capabilities, which
    `econode.Executor` never asks for.
    """
    return [
        entry
        for entry in config.capability
        if config.agent.enabled
        and entry.target == native.TARGET
        and entry.name in (native.NAME, ACCEPTED_CAPABILITY)
        and make_spec(entry).specification == native.SPECIFICATION
    ]


def copy_entry_for(item: CapabilityConfig, interpreter: Interpreter) -> OtherPython:
    """Copy the configured offer `item` for another Python interpreter. The copy keeps its buyers,
    prices and permissions.
    """
    version, specification = native.make_version_and_spec(interpreter.python)
    fields = {**asdict(item), "version": version, "specification": specification}
    return OtherPython(**fields, interpreter=interpreter)


def _warn_unusable(python: str, reason: str) -> None:
    message = "capability native is not offered for Python %s: %s"
    logger.warning(message, python, hide_secrets(reason), extra=about("python_unusable"))


class OtherPythons:
    """Finds or downloads the other versions of Python, and adds their offers."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._entries = _list_entries(node.config)
        self._folder = node.home.path.absolute() / NATIVE_NAME / python_downloads.FOLDER
        self._missing = {python: -inf for python in PYTHONS if python != PYTHON and self._entries}
        """The versions of Python that are not offered yet, each with the time until which wishes
        for it are ignored after a failed attempt.
        """
        self._offers.is_discovering = self._has_offered_native = bool(self._missing)

    def configure(self, config: Config) -> None:
        """Take over a changed configuration. If the owner has only now begun to offer `native`, the
        other versions are not searched for at once, but only when a buyer wishes for one.
        """
        had_entries = self._has_offered_native
        self._entries = _list_entries(config)
        if self._entries and not had_entries:
            self._missing = {python: -inf for python in PYTHONS if python != PYTHON}
            self._has_offered_native = True

    async def load(self) -> None:
        """Before the node starts, set up the versions of Python for which the ledger still has an
        offer or a task from the node's last run. Tasks for them would otherwise fail until `run`
        has found the interpreters. The other versions are left to `run`, so that they do not delay
        the start.
        """
        me = self._node.key.public
        capability_ids_in_use = set[bytes]()
        for place in self._node.places.values() if self._missing else ():
            state = place.chain.state
            capability_ids_in_use.update(capability.id for capability in state.get_offer(me) or ())
            capability_ids_in_use.update(
                task.capability for task in state.books.tasks.values() if is_involved(task, me)
            )
        await self._find_and_offer(
            [
                python
                for python in self._missing
                if not capability_ids_in_use.isdisjoint(self._list_capability_ids(python))
            ]
        )

    def _list_capability_ids(self, python: str) -> Iterator[bytes]:
        placeholder = Interpreter(python, 0, "")
        return (make_spec(copy_entry_for(entry, placeholder)).id for entry in self._entries)

    async def run(self) -> None:
        await self._find_and_offer([*self._missing])
        if self._offers.is_discovering:
            self._offers.is_discovering = False
            self._offers.note_change()
        while self._missing or not self._has_offered_native:
            await await_beat(_POLL_SECONDS)
            for python, buyer in self._find_wishes().items():
                await self._find_and_offer([python])  # the owner may have installed it meanwhile
                if python in self._missing:
                    await self._download(python, buyer)
                if python in self._missing:
                    self._missing[python] = trio.current_time() + _RETRY_SECONDS

    def _find_wishes(self) -> dict[str, bytes]:
        """For each missing version, a buyer that wishes for it, is served by this node, and can
        pay."""
        if (
            not (self._entries and self._offers.offers_functions())
            or self._offers.suspension_reason
        ):
            return {}
        due = (python for python, due_s in self._missing.items() if due_s <= trio.current_time())
        names = {
            f"{native.NAME}@{native.make_version_and_spec(python)[0]}": python for python in due
        }
        buyers = dict[str, bytes]()
        capability = make_spec(self._entries[0]).id
        price = compute_ask(self._offers.costs[capability], 0)
        for place in self._node.places.values():
            for buyer, wish in read_wishes(place):
                if wish.capability in names and buyer != self._node.key.public:
                    free_balance = get_free_credits(place, buyer)
                    is_served = self._offers.serves(capability, buyer)
                    if not find_objection(wish, price, free_balance, is_served=is_served):
                        buyers.setdefault(names[wish.capability], buyer)
        return buyers

    async def _download(self, python: str, buyer: bytes) -> None:
        logger.info(
            "asking uv to download Python %s into %s: %s wishes for it",
            python,
            self._folder,
            compute_peer_id(buyer),
            extra=about("python_wished"),
        )
        quota = self._node.config.storage.environment_bytes_max
        try:
            await python_downloads.download(self._folder, python, quota)
        except (RunFailed, Error, OSError, Unmeasurable) as error:
            _warn_unusable(python, f"it cannot be downloaded: {error}")
        else:
            await self._find_and_offer([python])

    async def _find_and_offer(self, pythons: list[str]) -> None:
        """Offer those of these Python versions for which this machine has a working interpreter.
        All are found first and then added together, since each change of the node's offer costs a
        fee.
        """
        interpreters = [
            await trio.to_thread.run_sync(self._find_working, python, abandon_on_cancel=True)
            for python in pythons
        ]
        for interpreter in filter(None, interpreters):
            del self._missing[interpreter.python]
            self._add_offers(interpreter)

    def _find_working(self, python: str) -> Interpreter | None:
        """The latest interpreter of a minor version whose sandbox passes its test. Blocks."""
        candidates = [
            *find_installed(python),
            *python_downloads.find_downloaded(self._folder, python),
        ]
        programs = any(entry.programs for entry in self._entries)
        for interpreter in sorted(candidates, reverse=True):
            if not (fault := try_sandbox(self._node.home.path, programs, interpreter.executable)):
                return interpreter
            _warn_unusable(
                python, f"the test of the sandbox failed with {interpreter.executable}: {fault}"
            )
        return None

    def _add_offers(self, interpreter: Interpreter) -> None:
        for item in (copy_entry_for(entry, interpreter) for entry in self._entries):
            if not self._offers.has_capacity(item):
                reason = (
                    f"no room for {item.name}: config.toml names too many capabilities or buyers"
                )
                _warn_unusable(interpreter.python, reason)
                return
            self._offers.add(item)
        message = "offering native for Python %s.%d, too: %s"
        logger.info(message, *interpreter, extra=about("python_offered"))
