"""Prepares a command's environment for each seller's platform: the description, the programs of
`--with`, and the files of the installed packages that no index has."""

import json
import os
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from econode.environments.captured import Captured, CarriedPackage
from econode.environments.capturing import capture
from econode.environments.program_packages import add_linker
from econode.errors import Error
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.link import explain
from econode.folders.project import Project
from econode.folders.scope import Scope
from econode.formats.commands.manifest import Entry, Kind, list_parents
from econode.formats.commands.messages import Account, Done
from econode.formats.commands.system_messages import System
from econode.machine.platforms import MACHINE
from econode.problem import Problem
from econode.project.environment_secrets import Finding
from econode.project.file_kinds import has_source_suffix
from econode.project.filtering import Omission, judge_name
from econode.project.ignoring import IGNORE_FILE, Verdict, load_ignore_rules
from econode.project.target import Target
from econode.schemas.commands import CommandBid

if TYPE_CHECKING:
    from econode.system.reading import ServedPart

_FOLDER = b".packages"
"""The folder of the carried packages in the manifest of included files."""
_TARGET = "/run/carried"
_PATH_FILE = (
    "import site, sys;"
    " first = [path.endswith('site-packages') for path in sys.path].index(True);"
    f" sys.path.insert(first, {_TARGET!r}); site.addsitedir({_TARGET!r})\n"
)
"""Puts the carried files first among the packages, since they are those on the buyer's disk."""
SNAPSHOT_BYTES_MAX = 500_000_000
"""The most that the user's node keeps of a waiting job, so that it can move."""
_NOTICE_SECONDS = 2.0
_SETTINGS_SUFFIXES = (b".json", b".yaml", b".yml", b".toml", b".ini", b".cfg", b".conf")
_PAGE_SUFFIXES = (b".html", b".svg", b".png")
_MODULE_SUFFIXES = (b".py", b".pyc", b".so")


class SystemFiles(NamedTuple):
    """How the files of a system or image reach a seller. `subject` names them in messages.

    Without a `whole_copy_reason`, each travels when it is first read.
    """

    parts: Sequence["ServedPart"]
    subject: str
    whole_copy_reason: str
    bid: CommandBid


@dataclass
class Environment:
    """The environment for one seller. `entries` are the files of the carried packages, `locations`
    their paths on this machine, and `mounts` and `variables` let the command find them."""

    description: bytes
    tools: bytes
    entries: dict[bytes, Entry] = field(default_factory=dict)
    locations: dict[bytes, bytes] = field(default_factory=dict)
    mounts: tuple[tuple[bytes, bytes], ...] = ()
    variables: dict[str, str] = field(default_factory=dict)
    image: bytes = b""
    """The folder among the `entries` that holds an image's tree."""
    entry_point: tuple[str, ...] = ()
    system: System | None = None
    """This machine's or an image, if it goes by listings. Those are among the `entries`."""
    system_files: SystemFiles | None = None
    account: Account | None = None
    has_file: Callable[[bytes], bool] | None = None
    """With an image, whether that has a relative path."""


def explain_whole_copy(options: Options, terms: Done) -> str:
    """Why all of a system or image must go before the start; empty if it need not."""
    return "the job is detached" if options.is_detached else terms.fuse_obstacle


def read_target(machine: str, response: Done) -> Target:
    """A seller's platform, from the processor in its bid and its response to a probe."""
    return Target(
        machine or MACHINE,
        response.glibc,
        response.has_gpu,
        response.channels,
        response.lacking,
        response.cuda,
        response.linux,
        response.microarchitecture,
    )


class EnvironmentPacker:
    """Methods raise Problem or OSError."""

    def __init__(self, options: Options, display: Display) -> None:
        self._options = options
        self._say = display.print_status_once
        self.tools = list(options.tools)
        """Those of `--with`, and the programs that the user has agreed to bring."""

    def capture(
        self, scope: Scope, target: Target, warn: Callable[[str], None] = lambda _: None
    ) -> Captured:
        if self._options.image:  # the image is the whole environment
            return Captured(b"", {})
        with self._announce_if_slow("listing your packages, once"):
            return capture(
                os.fsdecode(scope.working_folder),
                os.environ | self._options.variables,
                self._options.argv[0],
                warn,
                [os.fsdecode(path) for path in (scope.root, *scope.list_outside_includes())],
                target,
                self._options.argv[1:],
            )

    def describe_tools(self, target: Target) -> bytes:
        if not self.tools:
            return b""
        from econode.environments.conda_solving import describe_tools

        try:
            with self._announce_if_slow("asking conda-forge"):
                return describe_tools(add_linker(self.tools), target)
        except Error as error:
            raise Problem(error.type, error.detail, where="--with", remedy=error.remedy) from None

    def pack(
        self, scope: Scope, target: Target, agreed: Collection[str], refusal: str
    ) -> Environment:
        """Carry the packages in `agreed`. `refusal` says why the others stay."""
        captured = self.capture(scope, target, self._say)
        environment = Environment(captured.description, self.describe_tools(target))
        if withheld := captured.carried.keys() - agreed:
            self._say(f"left out of the environment: {', '.join(sorted(withheld))} ({refusal})")
        packages = [package for name, package in captured.carried.items() if name in agreed]
        for site in dict.fromkeys(package.site for package in packages):
            files = [file for x in packages if x.site == site for file in x.files]
            self._add_files(environment, site, files)
        if environment.entries:
            environment.mounts = ((_FOLDER, _TARGET.encode()),)
        if packages:
            environment.description = _add_packages(captured.description, packages)
        return environment

    def _add_files(self, environment: Environment, site: str, files: list[str]) -> None:
        with closing(Project(site, self._options.variables)) as project:
            for file in map(os.fsencode, files):
                location = os.path.realpath(project.prefix + file)
                if not os.path.isfile(location):  # it is missing here, too
                    continue
                status = os.stat(location)
                path = _FOLDER + b"/" + file
                entry, finding = project.read_file(path, location, status, lambda _: None)
                if _must_stay(project.prefix + file, finding):
                    self._say(f"left out of the environment: {os.fsdecode(file)} (a secret)")
                    continue
                environment.entries |= {x: Entry(x, Kind.FOLDER) for x in list_parents(path)}
                environment.entries[path] = entry
                environment.locations[path] = location
            project.save_index(environment.locations)

    @contextmanager
    def _announce_if_slow(self, activity: str) -> Iterator[None]:
        notice = threading.Timer(_NOTICE_SECONDS, self._say, [activity])
        notice.start()
        try:
            yield
        finally:
            notice.cancel()


def _must_stay(location: bytes, finding: Finding) -> bool:
    """Whether an installed file is withheld. Raises Problem if that would break its package."""
    folder, name = os.path.split(location)
    is_module = name.endswith(_MODULE_SUFFIXES)
    if name == b"RECORD":  # it has only hashes, and one of them may begin like a token
        return False
    is_code = is_module or name.endswith(_PAGE_SUFFIXES) or has_source_suffix(os.fsdecode(name))
    is_certificate = name.endswith(b".pem") and not finding.weak_digest
    has_secret_name = judge_name(name) is Omission.SECRET and not (is_code or is_certificate)
    sets_password = bool(finding.weak_digest) and name.endswith(_SETTINGS_SUFFIXES)
    if not (finding.has_key or has_secret_name or sets_password):
        return False
    with explain():
        is_forced = load_ignore_rules(folder).judge(location, False) is Verdict.FORCED
    if is_module and not is_forced:
        raise Problem(
            "secret-in-package",
            "this module of an installed package would have to go, but it seems to hold a key",
            where=os.fsdecode(location),
            remedy=f"remove the key; or, to send it, put the line !{os.fsdecode(name)} into"
            f" {os.fsdecode(folder)}/{IGNORE_FILE}",
        )
    return not is_forced


def _add_packages(description: bytes, packages: list[CarriedPackage]) -> bytes:
    """Let the environment's Python find the carried packages, and give it their scripts."""
    fields = json.loads(description)
    fields.setdefault("files", {})["carried.pth"] = _PATH_FILE
    for package in packages:
        fields.setdefault("scripts", {}).update(package.scripts)
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode()
