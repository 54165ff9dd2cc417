"""Packs a job's project and environments, as far as the user agrees to send them."""

import os
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from econode.exec import routes, transfer
from econode.exec.display import make_reading_meter
from econode.exec.job import OpenJob, get_token
from econode.exec.link import Seller
from econode.exec.pack import dependencies, includes, question
from econode.exec.pack.environment import Environment, EnvironmentPacker, SystemFiles
from econode.exec.pack.notices import JOBS_NAMED, Notices
from econode.exec.place.candidates import OUTSIDE_INCLUDES, TOO_OLD, SellerChecker
from econode.folders.baseline import GitView, list_unfetched, note_abandoned
from econode.folders.consent import note_sellers, read_sellers
from econode.folders.held import HeldResults
from econode.folders.history import History, locate_history
from econode.folders.project import Project
from econode.folders.scope import Extra, ExtraKind, Scope
from econode.folders.shipment import Shipment, pack
from econode.formats.commands.manifest import count_bytes
from econode.formats.commands.messages import (
    Done,
    Forget,
)
from econode.problem import Problem
from econode.project.ignoring import IGNORE_FILE
from econode.schemas.commands import CommandBid
from econode.schemas.jobs import (
    JobShown,
)

if TYPE_CHECKING:
    from econode.exec.pack.system_bundle import SystemBundle

_SIZE_TOPIC = "size"
_SIZE_STEP_BYTES = 1 << 20


class ProjectPacker:
    """Decides which files go to checked sellers, and packs them. Methods raise Problem or OSError.

    Invariants:
    - `shipment` exists only after `prepare`. Each `prepare` or `rescan` replaces it, so callers
      must not keep it across those.
    - A seller gets an entry in `environments` only once the user's consent covers it: by `prepare`,
      or by `admit` after `may_join`. Uploads and orders need that entry.
    - A shipment includes a seller's held results only if the whole job runs at that seller. No new
      seller may join such a shipment.

    Files may change between the scan and the upload. The upload then raises FileChanged.
    """

    shipment: Shipment

    def __init__(
        self,
        job: OpenJob,
        open_project: Callable[[bytes], Project],
        environment_packer: EnvironmentPacker,
        checker: SellerChecker,
    ) -> None:
        self._options = job.options
        self._link = job.link
        self._display = job.link.display
        self._consent = job.consent
        self._auction = job.auction
        self._open_project = open_project
        self._environment_packer = environment_packer
        self._checker = checker
        self._only_seller: str | None = None
        self._git_view = GitView.NONE
        self.environments: dict[str, Environment] = {}
        self.chained_jobs: Collection[str] = ()
        """The unfetched jobs that this one follows, or that will follow it."""
        self._job = job
        self._supplies: dict[str, threading.Event] = {}
        """The event that ends the supply, for each seller that gets files on demand."""
        self._system: SystemBundle | None = None
        if checker.system.is_likely():
            self._open_system()

    def close(self) -> None:
        self.stop_supplying()
        if self._system is not None:
            self._system.close()

    def _open_system(self) -> "SystemBundle":
        if self._system is None:
            from econode.exec.pack.system_bundle import SystemBundle  # slow to import

            self._system = SystemBundle(self._job, self._checker.system)
        return self._system

    def stop_supplying(self) -> None:
        """End the sellers' access to a system or image, since their runs are over."""
        while self._supplies:
            self._supplies.popitem()[1].set()

    def _send_system(self, seller: Seller, files: SystemFiles) -> None:
        """Send the whole copy, or begin to supply files on demand. The seller has the listings."""
        from econode.exec.pack import system_supply  # slow to import

        if files.whole_copy_reason:
            system_supply.send_whole_copy(seller, files, self._display)
        elif seller.peer not in self._supplies:
            supplier = system_supply.Supplier(seller, files.parts, self._display)
            self._supplies[seller.peer] = supplier.start()

    def explain_difference(self) -> Iterator[str]:
        """Why a run on this machine may differ from one in a copy of its system."""
        if self._system is not None:
            yield from self._system.explain_difference()

    def explain_failure(self, peers: Collection[str], output: bytes = b"") -> Iterator[str]:
        """Hints for a failed command: how the system that it ran in differs from home's."""
        if line := self._checker.system.make_advice(peers).explain_failure():
            yield line
        if self._system is not None and not self._checker.system.uses.keys().isdisjoint(peers):
            yield from self._system.explain_failure(output)

    def inform_auction(self) -> None:
        """Give the auction the project's last size, and the seller that holds its results.

        Both come from earlier runs, since a scan has to wait for the choice of a seller.
        """
        roots = (root for root in self._consent.list_roots() if locate_history(root).exists())
        projects = [self._open_project(os.fsencode(root)) for root in roots]
        sizes = (project.history.get(_SIZE_TOPIC) for project in projects)
        self._auction.project_bytes = max((int(size) for size in sizes if size), default=0)
        held = []
        for results in map(HeldResults, projects):
            results.complete_tokens(self._find_token)
            held += [x for x in results.list_all() if x.counts and results.is_own(x)]
        if held:
            self._auction.holder = max(held, key=lambda record: record.held_ns).seller

    def prepare(self, bids: Sequence[CommandBid], runs_here: bool = False) -> None:
        """Settle with the user what goes to these sellers, scan it, and say what is left out."""
        self.stop_supplying()  # the command may have been withdrawn from another seller
        recipients = _name_recipients(bids)
        if len(bids) == 1 and not runs_here:
            self._only_seller = bids[0].peer
        self._git_view = GitView.WHOLE if self._options.each is None else GitView.INPUTS
        if not all(self._checker.get_abilities(bid.peer).extends_path for bid in bids):
            self._git_view = GitView.NONE
        self._settle_image(bids)
        packages = self._list_packages(bids)
        self._consent.proposed |= packages
        typed = self._consent.make_scope(())
        locks = dependencies.list_locks(typed.working_folder, self._consent.widest_root)
        self._consent.proposed |= {x for x in locks if not typed.allows_dependencies(x.path)}
        if self._options.is_confirmed and packages:
            self._agree_to_packages(recipients, packages)
        self._settle(recipients, self._pack)
        self._name_other_systems([bid.peer for bid in bids])
        self._checker.needs_git_stand_in = bool(self.shipment.git.programs)
        history = self.shipment.project.history
        size = count_bytes(b"".join(entry.recipe for entry in self.shipment.entries.values()))
        if abs(size - self._auction.project_bytes) > _SIZE_STEP_BYTES:
            history.put(_SIZE_TOPIC, {b"": b"%d" % size})
            self._auction.project_bytes = size
        is_first = note_sellers(history, recipients)
        if bids:
            answered = self._consent.read_answers(recipients)
            for line in self._make_notices().list_before_run(answered, is_first, self.chained_jobs):
                self._display.print_status(line)
            self._abandon_lost_jobs(history)
        self._consent.note_root(self.shipment.scope.root)
        for bid in bids:
            self.environments[bid.peer] = self._pack_environment(bid)
            if not self._checker.get_abilities(bid.peer).keeps_cache:
                name = self._checker.make_seller(bid).name
                self._display.print_status(
                    f"{name} has an older release: it keeps no ~/.cache,"
                    " and drops what the command writes outside the project"
                )

    def _settle(self, recipients: dict[str, str], pack: Callable[[Scope], Shipment]) -> None:
        system = self._checker.system
        is_confirmed = self._options.is_confirmed
        asked = question.Question(
            self._display, self._consent, recipients, is_confirmed, self._open_project, system
        )
        asked.settle(pack)
        while system.declined:
            self._checker.check_again(system.declined.popitem()[1])

    def _name_other_systems(self, peers: Sequence[str]) -> None:
        others = [peer for peer in peers if peer not in self._checker.system.uses]
        if 0 < len(others) < len(peers):
            names = ", ".join(self._link.make_seller(peer).name for peer in others)
            line = f"your system does not go to {names}, so the partners' results may differ"
            self._display.print_status_once(line)

    def _settle_image(self, bids: Sequence[CommandBid]) -> None:
        if bids and (images := self._checker.images) is not None:
            machine = self._checker.targets[bids[0].peer].machine
            images.settle(self._consent, _name_recipients(bids), machine)

    def _list_packages(self, bids: Sequence[CommandBid]) -> set[Extra]:
        return {
            Extra(ExtraKind.PACKAGE, name.encode())
            for bid in bids
            if self._checker.get_abilities(bid.peer).mounts_includes
            for name in self._checker.capture_widest(bid).carried
        }

    def ask_late(self, bid: CommandBid) -> bool:
        """Ask about a further checked seller after `prepare`. Returns whether it then may join."""
        is_confirmed = self._options.is_confirmed
        if not (is_confirmed or self._display.can_ask()):
            return False
        recipients = _name_recipients([bid])
        if is_confirmed and (packages := self._list_packages([bid]) & self.shipment.scope.extras):
            self._agree_to_packages(recipients, packages)
        if is_confirmed:
            self._settle_image([bid])
        if is_confirmed and not self._may_get_files(bid.peer, is_confirmed=True):
            return False
        try:
            with self._display.lock:
                self._settle_image([bid])
                self._settle(recipients, lambda _: self.shipment)
        except Problem as problem:
            if problem.type not in ("not-confirmed", "no-seller"):
                raise
            return False
        return self.may_join(bid.peer, is_confirmed=True)

    def _abandon_lost_jobs(self, history: History) -> None:
        """Stop naming the unfetched jobs that were cancelled, or that the node has forgotten."""
        for short_id in list_unfetched(history)[:JOBS_NAMED]:
            job = self._find_job(short_id)
            if job is None or job.state == "cancelled":
                note_abandoned(history, short_id)

    def _find_job(self, short_id: str) -> JobShown | None:
        try:
            return self._link.call(routes.SHOW, prefix=short_id)
        except Problem as problem:
            if problem.type == "not-found":
                return None
            raise

    def _find_token(self, short_id: str) -> str:
        job = self._find_job(short_id)
        return get_token(job) if job else "unknown"  # it may have been a token's

    def may_join(self, peer: str, is_confirmed: bool = False) -> bool:
        """Whether the user has agreed earlier that this seller gets all of the shipment.

        If the job runs in this machine's system, that must be agreed for the seller, too.
        """
        if peer in self.environments:
            return True
        system = self._checker.system
        has_system = self._options.system or not system.uses.keys().isdisjoint([*self.environments])
        if has_system and (not system.is_agreed(peer) or system.list_open([peer])):
            return False
        return self._may_get_files(peer, is_confirmed)

    def _may_get_files(self, peer: str, is_confirmed: bool) -> bool:
        shipment = self.shipment
        if shipment.baseline.overlay:  # these are the held results of another seller
            return False
        is_known = is_confirmed or peer in read_sellers(shipment.project.history)
        return is_known and shipment.scope.extras <= self._consent.find_scope([peer]).extras

    def admit(self, bid: CommandBid) -> None:
        """Add a checked seller that `may_join`, after `prepare`."""
        if self._checker.system.list_open([bid.peer]):  # nobody is asked in the middle of a job
            self._checker.system.stop_asking()
            self._checker.check_again(bid)
        self.environments[bid.peer] = self._pack_environment(bid)
        self._name_other_systems(list(self.environments))

    def note_recipients(self, bids: Sequence[CommandBid]) -> None:
        """Record that admitted sellers may get the project, so that `--forget` reaches them."""
        note_sellers(self.shipment.project.history, _name_recipients(bids))

    def _agree_to_packages(self, sellers: Collection[str], packages: set[Extra]) -> None:
        if new := packages - self._consent.read_answers(sellers).keys():
            names = ", ".join(sorted(package.path.decode() for package in new))
            self._display.print_status(f"installed packages that the index lacks go along: {names}")
            self._consent.record(sellers, new, is_agreed=True)

    def _pack_environment(self, bid: CommandBid) -> Environment:
        scope = self.shipment.scope
        target = self._checker.targets[bid.peer]
        if obstacle := dependencies.find_unrunnable(
            self.shipment, target, bool(self._options.image) or target.has_own_system
        ):
            remedy = (
                f"choose another partner by --on; or name that folder in {IGNORE_FILE}, and install"
                " the packages in the command, at a partner that grants the network"
            )
            raise self._checker.make_seller(bid).make_problem(obstacle, remedy)
        if not self._checker.get_abilities(bid.peer).mounts_includes:
            return self._environment_packer.pack(
                scope, target, (), "the seller's release is too old"
            )
        agreed = [name.decode() for name in scope.list_paths(ExtraKind.PACKAGE)]
        refusal = "not agreed to; --yes agrees, and --forget clears a no"
        environment = self._environment_packer.pack(scope, target, agreed, refusal)
        dependencies.add_caches(environment, scope)
        if self._checker.images is not None:
            self._checker.images.add_to(
                environment, target.machine, bid, self._checker.terms[bid.peer]
            )
        if use := self._checker.system.uses.get(bid.peer):
            self._open_system().add_to(environment, use)
        return environment

    def _pack(self, scope: Scope) -> Shipment:
        self.shipment = pack(
            self._open_project(scope.root),
            scope,
            self._only_seller,
            self._consent.settings.replace_data,
            partial(make_reading_meter, self._display),
            self._git_view,
        )
        self._display.summary.stayed_home = {
            os.fsdecode(path): omission.name.lower().replace("_", "-")
            for path, omission in sorted(self.shipment.scan.left.items())
        }
        for line in self._make_notices().list_lapsed():
            self._display.print_status(line)
        return self.shipment

    def rescan(self) -> None:
        self._pack(self.shipment.scope)

    def _make_notices(self) -> Notices:
        return Notices(self.shipment, self._consent, self._options.argv)

    def upload_surroundings(self, seller: Seller, host: Seller | None = None) -> bytes:
        """Clear the seller's cache if asked, and send the included files. Returns their recipe.

        With a `host`, that gets the files in the seller's place.
        """
        shipment = self.shipment
        abilities = self._checker.get_abilities(seller.peer)
        if self._options.has_fresh_cache and abilities.can_forget:
            seller.ask(Forget(shipment.scope.root, is_cache_only=True), Done)
        if includes.list_mounts(shipment) and not abilities.mounts_includes:
            raise seller.make_problem(TOO_OLD.format(OUTSIDE_INCLUDES))
        environment = self.environments[seller.peer]
        included = [*shipment.scan.list_included(), *environment.entries.values()]
        source = partial(shipment.open_included_chunks, further_locations=environment.locations)
        recipe = transfer.upload(host or seller, included, source, self._display)
        if environment.system_files is not None:
            self._send_system(seller, environment.system_files)
        return recipe


def _name_recipients(bids: Sequence[CommandBid]) -> dict[str, str]:
    return {x.peer: f"{x.name} ({x.peer})" if x.name else x.peer for x in bids}
