"""Makes the orders of a job's commands, and arranges the payment of detached ones."""

import os
from collections.abc import Mapping, Sequence
from typing import Any

from econode.exec import routes
from econode.exec.display import shorten
from econode.exec.job import OpenJob
from econode.exec.link import Seller
from econode.exec.pack import includes, renv_library
from econode.exec.pack.environment import Environment
from econode.exec.pack.packer import ProjectPacker
from econode.exec.place.candidates import SellerChecker
from econode.folders.baseline import note_unfetched
from econode.folders.placing import UMASK
from econode.formats.commands.messages import (
    Order,
)
from econode.formats.commands.revisions import REVISION
from econode.problem import Problem
from econode.text.quantities import DAY_MS, format_count

_START_IN_SUBFOLDER = (b"/bin/sh", b"-c", b'cd "./$0" && exec "$@"')


class OrderMaker:
    """Makes orders for sellers that the checker has passed and the packer has admitted.

    Invariants:
    - An order's `rate` is that of the bid in the seller's latest check, or None without a queue.
    - `make_order` changes nothing here, so the workers of an `--each` call it without a lock.
    """

    def __init__(self, job: OpenJob, checker: SellerChecker, packer: ProjectPacker) -> None:
        self._options = job.options
        self._link = job.link
        self._display = job.link.display
        self._checker = checker
        self._packer = packer

    def make_order(
        self, seller: Seller, argv: Sequence[str], variables: Mapping[str, str], **fields: Any
    ) -> Order:
        shipment = self._packer.shipment
        typed = self._options.variables
        environment = self._packer.environments[seller.peer]
        zone, zone_rule = _choose_zone(environment, typed)
        defaults = includes.list_cache_variables(shipment) | environment.variables
        words = tuple(map(os.fsencode, argv))
        libraries = renv_library.list_libraries(shipment)
        defaults |= renv_library.list_variables(libraries)
        entry_point = tuple(map(os.fsencode, environment.entry_point))
        if libraries and seller.peer not in self._checker.system.uses:
            entry_point += self._guard_renv(seller, words, libraries)
        pairs = {**defaults, **variables, **typed, "TZ": zone}
        working_folder = shipment.baseline.terms.working_folder
        if working_folder and not self._checker.get_abilities(seller.peer).starts_in_subfolder:
            words = (*_START_IN_SUBFOLDER, working_folder, *words)
            working_folder = b""
        return Order(
            job=bytes.fromhex(self._link.job),
            argv=words,
            path=shipment.scope.root,
            environment=environment.description,
            tools=environment.tools,
            variables={os.fsencode(name): os.fsencode(value) for name, value in pairs.items()},
            revision=REVISION,
            working_folder=working_folder,
            mounts=includes.list_mounts(shipment) + environment.mounts,
            programs=os.fsencode(shipment.find_git_programs()),
            image=environment.image,
            entry_point=entry_point,
            system=environment.system,
            account=environment.account,
            zone_rule=zone_rule,
            umask=UMASK & 0o077,
            gpus=self._options.gpus if self._checker.terms[seller.peer].gpus else 0,
            rate=self._checker.rates.get(seller.peer),
            bid=self._options.bid,
            time_limit_s=self._options.time_limit_s,
            may_retry=self._options.may_retry,
            is_checked=self._options.is_checked,
            **fields,
        )

    def _guard_renv(
        self, seller: Seller, words: Sequence[bytes], libraries: Sequence[renv_library.Library]
    ) -> tuple[bytes, ...]:
        has_entry_points = self._checker.get_abilities(seller.peer).runs_images
        if has_entry_points and renv_library.starts_r(words):
            return renv_library.make_guard(libraries)
        self._display.print_status_once(renv_library.describe_risk(libraries))
        return ()

    def arrange_absence(self, may_be_off: bool = True) -> None:
        """Cover a detached job, say for how long, and print its id."""
        job = shorten(self._link.job)
        history = self._packer.shipment.project.history
        note_unfetched(history, job)
        self._checker.system.make_advice(self._packer.environments).save(history, job)
        try:
            lasts_ms = self._link.call(routes.COVER, prefix=self._link.job).lasts_ms
            cover = _describe_cover(lasts_ms)
            if self._options.budget is not None:
                cover += ", within its budget"
        except Problem as problem:  # the job goes on, so the user needs its id
            cover = f"its cover could not be arranged ({problem.detail}), so it may be frozen"
        when = "now" if may_be_off else "until then, and once this job has begun"
        self._display.print_status(f"this machine may be off {when}; {cover}")
        self._display.print_status(f"later: `econode job logs {job}`, `econode job fetch {job}`")
        self._display.summary.running = True
        self._display.announce_detached(self._link.job)


def _choose_zone(environment: Environment, typed: Mapping[str, str]) -> tuple[str, str]:
    """The value of TZ, and the rule that replaces it at a seller which lacks that zone."""
    wanted = {**os.environ, **environment.variables, **typed}.get("TZ")
    zone, rule = includes.read_time_zone(wanted)
    if environment.has_file is None:  # this machine's system has this machine's zones
        return zone, "" if environment.system else rule
    has_zone = environment.has_file(b"usr/share/zoneinfo/" + os.fsencode(zone))
    return zone if has_zone else rule or zone, ""


def _describe_cover(lasts_ms: int | None) -> str:
    if lasts_ms is None or lasts_ms > 6.5 * DAY_MS:
        return "the job is covered for a week"
    minutes = lasts_ms // 60_000
    span = format_count(minutes // 60, "hour") if minutes > 120 else format_count(minutes, "minute")
    return f"the cover lasts only {span} at the full rate, and then the job may wait for you"
