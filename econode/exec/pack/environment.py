"""The environment of a command at one seller, and the installed packages that no index has."""

import json
import os
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import closing
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.environments.captured import Captured, CarriedPackage
from econode.exec.folders.project import Project
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.exec.formats.messages import ImageUser
from econode.exec.formats.system_messages import ListedSystem
from econode.exec.link import explain
from econode.problem import Problem
from econode.project.environment_secrets import SecretFinding
from econode.project.file_kinds import has_source_suffix
from econode.project.filtering import Omission, judge_name
from econode.project.ignoring import IGNORE_FILE, IgnoreVerdict, load_ignore_rules
from econode.schemas.commands import CommandBid
from econode.text.wording import flag

if TYPE_CHECKING:
    from econode.exec.system.reading import ServedPart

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


class Environment(msgspec.Struct, frozen=True):
    """The environment for one seller, or a part of it.

    `entries` are the files that go along, `locations` their paths on this machine, and `mounts` and
    `variables` let the command find them.
    """

    description: bytes = b""
    tools: bytes = b""
    entries: Mapping[bytes, ManifestEntry] = {}
    locations: Mapping[bytes, bytes] = {}
    mounts: tuple[tuple[bytes, bytes], ...] = ()
    variables: Mapping[str, str] = {}
    scratch_folders: tuple[bytes, ...] = ()
    image: bytes = b""
    """The folder among the `entries` that holds an image's tree."""
    entry_point: tuple[str, ...] = ()
    system: ListedSystem | None = None
    """This machine's or an image, if it goes by listings. Those are among the `entries`."""
    system_files: SystemFiles | None = None
    account: ImageUser | None = None
    has_file: Callable[[bytes], bool] | None = None
    """With an image, whether that has a relative path."""


def combine(parts: Sequence[Environment]) -> Environment:
    """One environment with the files of all parts. Of other fields, the earlier part's count."""
    single: dict[str, Any] = {
        each.name: next(filter(None, (getattr(x, each.name) for x in parts)), each.default)
        for each in msgspec.structs.fields(Environment)
    }
    merged: dict[str, Any] = {
        "entries": {path: entry for x in parts for path, entry in x.entries.items()},
        "locations": {path: location for x in parts for path, location in x.locations.items()},
        "mounts": tuple(dict.fromkeys(mount for x in parts for mount in x.mounts)),
        "scratch_folders": tuple(dict.fromkeys(y for x in parts for y in x.scratch_folders)),
        "variables": {name: value for x in reversed(parts) for name, value in x.variables.items()},
    }
    return Environment(**single | merged)


def make_files_part(files: Iterable[tuple[ManifestEntry, bytes]]) -> Environment:
    """A part with these files, each given with its location on this machine, and their folders."""
    entries: dict[bytes, ManifestEntry] = {}
    locations = {}
    for entry, location in files:
        entries |= {x: ManifestEntry(x, EntryKind.FOLDER) for x in list_parents(entry.path)}
        entries[entry.path] = entry
        locations[entry.path] = location
    return Environment(entries=entries, locations=locations)


def pack_packages(
    options: Options, display: Display, captured: Captured, agreed: Collection[str]
) -> Environment:
    """Carry the packages in `agreed`. Raises Problem or OSError."""
    if withheld := captured.carried.keys() - agreed:
        names = ", ".join(sorted(withheld))
        line = f"left out of the environment: {names} (not agreed to; " + flag("--yes")
        display.print_status_once(line + " agrees, and " + flag("--forget") + " clears a no)")
    packages = [package for name, package in captured.carried.items() if name in agreed]
    parts = [
        _pack_site(
            options, display, site, [file for x in packages if x.site == site for file in x.files]
        )
        for site in dict.fromkeys(package.site for package in packages)
    ]
    description = (
        _add_packages(captured.description, packages) if packages else captured.description
    )
    mounts = ((_FOLDER, _TARGET.encode()),) if any(part.entries for part in parts) else ()
    return combine([Environment(description, mounts=mounts), *parts])


def _pack_site(options: Options, display: Display, site: str, files: list[str]) -> Environment:
    carried = []
    with closing(Project(site, options.owners_variables)) as project:
        for file in map(os.fsencode, files):
            location = os.path.realpath(project.prefix + file)
            if not os.path.isfile(location):  # it is missing here, too
                continue
            path = _FOLDER + b"/" + file
            entry, finding = project.read_file(path, location, os.stat(location), lambda _: None)
            if _must_stay(project.prefix + file, finding):
                line = f"left out of the environment: {os.fsdecode(file)} (a secret)"
                display.print_status_once(line)
            else:
                carried.append((entry, location))
        part = make_files_part(carried)
        project.save_index(part.locations)
    return part


def _must_stay(location: bytes, finding: SecretFinding) -> bool:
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
        is_forced = load_ignore_rules(folder).judge(location, False) is IgnoreVerdict.FORCED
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
    described = json.loads(description)
    described.setdefault("files", {})["carried.pth"] = _PATH_FILE
    for package in packages:
        described.setdefault("scripts", {}).update(package.scripts)
    return json.dumps(described, ensure_ascii=False, separators=(",", ":")).encode()
