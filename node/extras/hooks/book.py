"""Keeps the list of this node's webhooks: URLs to which it posts events. Only the node's owner can
add and remove them."""

import builtins
import contextlib
import logging
import re
import secrets
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import copy
from pathlib import Path
from urllib.parse import urlsplit

import trio

from node.extras.hooks.courier import Courier, FindLog, ListEnds
from node.extras.hooks.post import spell_secret
from node.extras.hooks.records import HookTarget
from node.extras.hooks.schemas import Hook, HookOrder
from node.extras.hooks.store import HookStore
from node.feature import HistoryCut
from node.home.capability import is_http_url
from node.logger.lines import about
from node.machine.clock import read_clock_ms
from node.machine.disk_words import explain
from node.problem import Problem, not_found
from node.text.redact import hide_secrets, show_url

logger = logging.getLogger("econode.hooks")

HOOKS_MAX = 32
SECRET_BYTES = 32


class HookBook:
    """Manages the node's webhooks, and posts events to them in the background.

    It is created by `open_hooks`, and delivers events while `run` is running.
    """

    def __init__(self, store: HookStore, path: Path) -> None:
        """Load the stored webhooks. Raises Problem."""
        self._store = store
        self._path = path
        self._couriers = {each.name: Courier(each, self._note) for each in store.read()}
        self._start: Callable[[Courier], None] = lambda _: None
        self._changing = trio.Lock()
        self._writing = trio.Lock()
        self._is_failing = False

    def list(self) -> builtins.list[Hook]:
        """The webhooks, sorted by name."""
        return [_describe(self._couriers[name]) for name in sorted(self._couriers)]

    def list_alarms(self) -> Iterator[str]:
        """Yield an alarm for each webhook whose deliveries are failing."""
        for hook in self.list():
            if hook.failing:
                yield (
                    f"webhook {hook.name} accepts no events: {hook.failure}; they are kept in the"
                    f" log: fix the receiver, or remove the hook: econode hook remove {hook.name}"
                )

    async def add(
        self, order: HookOrder, committee: str, position: int, job_end: int = 0
    ) -> tuple[str, Hook]:
        """Add a webhook for the committee's events from log `position` on, and for the ends of
        jobs after the number `job_end`.

        Returns its signing secret and its description. Raises Problem.
        """
        async with self._changing:
            self._check(order)
            target = HookTarget(
                name=order.name or self._find_name(order.url),
                url=order.url,
                topics=tuple(dict.fromkeys(order.topics)),
                committee=committee,
                secret=secrets.token_bytes(SECRET_BYTES),
                created_ms=read_clock_ms(),
                position=position,
                job_end=job_end,
            )
            await self._write(self._store.add, target)
            courier = self._couriers[target.name] = Courier(target, self._note)
            self._start(courier)
        logger.info(
            "hook %s: new",
            target.name,
            extra=about("hook_new", hook=target.name, url=show_url(target.url)),
        )
        return spell_secret(target.secret), _describe(courier)

    async def remove(self, name: str) -> Hook:
        """Remove a webhook and return it. Raises Problem, and then changes nothing."""
        async with self._changing:
            if name not in self._couriers:
                raise not_found("hook", name, "`econode hook list` shows all hooks")
            await self._write(self._store.remove, name)
            courier = self._couriers.pop(name)
            courier.stop()
        logger.info("hook %s: removed", name, extra=about("hook_removed", hook=name))
        return _describe(courier)

    async def rewind(self, cut: HistoryCut) -> None:
        """Move the webhooks back to the cut, so that they get the other history's events."""
        async with self._changing:
            for name, former in self._couriers.items():
                target = copy(former.target)
                if target.committee == cut.place.name and target.position >= cut.position:
                    former.stop()
                    target.position = cut.position
                    target.item = 0
                    self._couriers[name] = Courier(target, self._note)
                    self._start(self._couriers[name])
                    await self._write(self._store.update, copy(target))

    async def run(self, find_log: FindLog, list_ends: ListEnds | None = None) -> None:
        """Send events to all webhooks until cancelled.

        A courier can run only once, so new ones are made in case this method is called again.
        """
        for name, former in self._couriers.items():
            self._couriers[name] = Courier(former.target, self._note)
        async with trio.open_nursery() as nursery:
            self._start = lambda courier: nursery.start_soon(courier.run, find_log, list_ends)
            for courier in self._couriers.values():
                self._start(courier)
            try:
                await trio.sleep_forever()
            finally:
                self._start = lambda _: None
                for courier in self._couriers.values():
                    courier.stop()

    def close(self) -> None:
        """Save each webhook's progress, and close the database."""
        with contextlib.suppress(sqlite3.Error):  # at worst, some events are sent again
            for courier in self._couriers.values():
                self._store.update(courier.target)
        self._store.close()

    def _check(self, order: HookOrder) -> None:
        if not is_http_url(order.url):
            raise Problem(
                "invalid-request",
                f"{hide_secrets(order.url)!r} is not an http:// or https:// URL",
                where="url",
            )
        if order.name in self._couriers:
            raise Problem(
                "name-taken",
                f"there is a hook {order.name!r} already",
                where="name",
                remedy=f"give another name, or remove it: econode hook remove {order.name}",
                status=409,
            )
        if len(self._couriers) >= HOOKS_MAX:
            raise Problem(
                "too-many-hooks",
                f"there are {HOOKS_MAX} webhooks already, which is the limit",
                remedy="remove those that nobody needs any more: see `econode hook list`",
                status=409,
            )

    def _find_name(self, url: str) -> str:
        """An unused webhook name, derived from the URL's host."""
        host = re.sub("[^A-Za-z0-9._-]+", "-", urlsplit(url).hostname or "")[:48].strip("-")
        names = [host or "hook", *(f"{host or 'hook'}-{n}" for n in range(2, HOOKS_MAX + 2))]
        return next(name for name in names if name not in self._couriers)

    # --- the database -------------------------------------------------------------------------

    async def _note(self, target: HookTarget) -> None:
        """Save a webhook's progress. A failure is only logged: the next save may succeed."""
        with contextlib.suppress(Problem):
            await self._write(self._store.update, copy(target))

    async def _write(self, write: Callable[..., None], what: HookTarget | str) -> None:
        """Run a write to the database in a thread, one at a time. Raises Problem."""
        try:
            with trio.CancelScope(shield=True):
                async with self._writing:
                    await trio.to_thread.run_sync(write, what)
        except sqlite3.Error as error:
            reason, remedy = explain(error, self._path)
            if not self._is_failing:
                self._is_failing = True
                logger.error(
                    "the database of webhooks cannot be written: %s",
                    reason,
                    extra=about("hooks_not_written"),
                )
            raise Problem(
                "hooks-not-written",
                f"the hooks cannot be written to the node's database of webhooks: {reason}",
                where=str(self._path),
                remedy=remedy,
                status=503,
            ) from None
        self._is_failing = False


def _describe(courier: Courier) -> Hook:
    target = courier.target
    return Hook(
        name=target.name,
        url=show_url(target.url),
        topics=target.topics,
        committee=target.committee,
        position=target.position - 1,
        created_ms=target.created_ms,
        taken_ms=target.taken_ms,
        failed_ms=target.failed_ms,
        failure=target.failure,
        failing=courier.is_failing,
    )


@contextmanager
def open_hooks(path: Path) -> Iterator[HookBook]:
    """Open the webhooks in the database at `path`, creating it if needed. Raises Problem."""
    with contextlib.closing(HookBook(HookStore(path), path)) as book:
        yield book
