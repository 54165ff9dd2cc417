"""Packs a job's project and environments, as far as the user has agreed to send them."""

import os
from collections.abc import Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING

from econode.exec.describe.options import Options
from econode.exec.describe.packages import CommandPackages
from econode.exec.display import make_reading_meter
from econode.exec.folders.baseline import GitView
from econode.exec.folders.project import Project
from econode.exec.folders.scope import ExtraKind, Scope, is_within
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.scanning import Recipient, VetSizes
from econode.exec.folders.sending.shipment import Shipment, pack
from econode.exec.formats.container_paths import find_mount_obstacle
from econode.exec.formats.messages import Probe, RefusalCause
from econode.exec.formats.revisions import REVISION_OF_OWN_FOLDERS
from econode.exec.link import NodeLink, SellerFailed
from econode.exec.pack import dependencies
from econode.exec.pack.environment import Environment, combine, pack_packages
from econode.exec.pack.notices import Notices
from econode.exec.pack.payload import SellerPayload
from econode.exec.place.candidates import Candidate
from econode.exec.place.probes import Probes
from econode.project.ignoring import IGNORE_FILE
from econode.text.wording import flag

if TYPE_CHECKING:
    from econode.exec.describe.image_source import JobImage
    from econode.exec.pack.system_bundle import SystemBundle


class ProjectPacker:
    """Scans a project, and packs a payload for each candidate. Methods raise Problem or OSError."""

    def __init__(
        self,
        options: Options,
        link: NodeLink,
        consent: FolderConsent,
        probes: Probes,
        packages: CommandPackages,
        image: "JobImage | None",
    ) -> None:
        self._options = options
        self._display = link.display
        self._follower = link.short_id if options.after else ""
        self._consent = consent
        self._probes = probes
        self._packages = packages
        self._image = image
        self._system: SystemBundle | None = None

    def close(self) -> None:
        if self._system is not None:
            self._system.close()

    def open_system(self) -> "SystemBundle":
        """The first call begins to check the listings of this machine's system."""
        if self._system is None:
            from econode.exec.pack.system_bundle import SystemBundle  # slow to import

            self._system = SystemBundle(self._display, self._consent.widest_root)
        return self._system

    def scan(
        self,
        project: Project,
        scope: Scope,
        only_seller: str | None,
        git_view: GitView,
        recipient: Recipient | None,
        vet_sizes: VetSizes,
    ) -> Shipment:
        """The shipment includes held results only of the `only_seller` that runs the whole job."""
        shipment = pack(
            project,
            scope,
            only_seller,
            self._consent.settings.replace_data,
            partial(make_reading_meter, self._display),
            git_view,
            recipient,
            self._follower,
            vet_sizes,
        )
        self._display.note_stayed_home(shipment.scan.left)
        for line in Notices(shipment, self._consent, self._options.argv).list_lapsed():
            self._display.print_status(line)
        return shipment

    def pack(
        self, candidate: Candidate, shipment: Shipment, variables: Mapping[str, str]
    ) -> SellerPayload:
        target = candidate.target
        has_own_libraries = bool(self._options.image) or target.has_own_system
        if obstacle := dependencies.find_unrunnable(shipment, target, has_own_libraries):
            remedy = "choose another partner by " + flag("--on")
            remedy += f"; or name that folder in {IGNORE_FILE}, and install the packages in the"
            remedy += " command, at a partner that grants the network"
            raise candidate.seller.make_problem(obstacle, remedy)
        parts = self._pack_environment(shipment.scope, candidate)
        environment = combine([Environment(variables=variables), *parts])
        system = self._system if candidate.system else None
        return SellerPayload(candidate, shipment, environment, system)

    def _pack_environment(self, scope: Scope, candidate: Candidate) -> Iterator[Environment]:
        packages = self._packages
        captured = packages.capture(scope, candidate.target, self._display.print_status_once)
        yield Environment(tools=packages.describe_tools(candidate.target))
        agreed = [name.decode() for name in scope.list_paths(ExtraKind.PACKAGE)]
        yield pack_packages(self._options, self._display, captured, agreed)
        can_stand = partial(self._can_stand, scope, candidate)
        may_differ = partial(self._may_differ, candidate)
        yield dependencies.pack_caches(scope, dependencies.Destination(can_stand, may_differ))
        if self._image is not None:
            from econode.exec.pack.image import pack_image  # slow to import

            yield pack_image(self._options, self._display, self._image, candidate)
        if (use := candidate.system) is not None:
            yield self.open_system().pack(use)
            going = use.found.list_going_libraries(use.installations)
            yield from dependencies.pack_stand_ins(scope, going)

    def _can_stand(self, scope: Scope, candidate: Candidate, folder: bytes) -> bool:
        """Whether an empty folder can stand at this path, without covering anything that goes."""
        if self._options.image or candidate.terms.revision < REVISION_OF_OWN_FOLDERS:
            return False
        taken = [scope.root, *scope.list_outside_includes()]
        installations = candidate.system.installations if candidate.system else ()
        return not (
            find_mount_obstacle(os.fsdecode(folder))
            or any(is_within(path, folder) or is_within(folder, path) for path in taken)
            or any(is_within(folder, *part.targets) for part in installations)
        )

    def _may_differ(self, candidate: Candidate, program: str) -> bool:
        """Whether a run may get a program from elsewhere than this machine's system."""
        if candidate.system or self._image or self._options.tools:
            return candidate.system is None
        try:
            probe = Probe(os.fsencode(program), self._consent.working_folder, "", b"")
            self._probes.ask(candidate.seller, probe)
        except SellerFailed as refusal:
            return refusal.cause != RefusalCause.NO_PROGRAM
        return True
