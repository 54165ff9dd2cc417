"""Describes a container, and checks the programs that a buyer may name."""

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import NamedTuple, Protocol

from econode.exec.formats.container_paths import HOME, is_system_path
from econode.exec.formats.messages import ImageUser
from node.agents.work.limits import CallLimits
from node.machine.priority import Priority
from node.sandbox.confinement import NOBODY
from node.sandbox.containers.fuse import FuseServer
from node.sandbox.containers.owners_files import OWNERS_FILES
from node.sandbox.containers.trees import DiskTree, Tree

SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
START_SCRIPT = "/run/container/start"
STEPS_FOLDER = "/run/container/steps"
ListHosts = Callable[[], Collection[str]]


class Mount(NamedTuple):
    """A file or folder of the host, which the container can read at `target`."""

    source: Path
    target: str


class OverlayLayer(NamedTuple):
    """The folders of an overlay that makes `mount` writable. All changes go to `upper`."""

    mount: Mount
    upper: Path
    work: Path
    merged: Path


class ShownPart(NamedTuple):
    """A hostile part of a buyer's system. Without a `source` on the disk, FUSE serves it."""

    target: str
    tree: Tree
    source: Path | None
    is_writable: bool = False
    """Whether it gets a layer. Parts with the same `tree` share theirs."""


class FileSupply(Protocol):
    """Serves the parts without a source, in their order. `check` and `watch` raise RunFailed."""

    server: FuseServer

    def check(self) -> None: ...

    async def watch(self) -> None: ...


class BuyerSystem(NamedTuple):
    """`links` are those in the root folder, each with its target. All of it may be hostile."""

    parts: Sequence[ShownPart]
    links: Mapping[str, str]
    supply: FileSupply | None = None
    stayed: Sequence[str] = ()
    """The settings whose opening ends a run."""

    @property
    def image_tree(self) -> Tree | None:
        return next((part.tree for part in self.parts if part.target == "/"), None)


class Grants(NamedTuple):
    """The rights that the owner has given one buyer's containers."""

    folders: frozenset[Mount] = frozenset()
    has_network: bool = False
    gpus: frozenset[str] = frozenset()
    """Their UUIDs."""
    has_index: bool = False
    may_use_gpus: bool = False
    """The owner's word. Only its withdrawal ends a run, and not a card's failed test."""

    def covers(self, other: Grants) -> bool:
        has_parts = self.folders >= other.folders and (self.may_use_gpus or not other.gpus)
        has_flags = self.has_network >= other.has_network and self.has_index >= other.has_index
        return has_parts and has_flags


@dataclass(frozen=True, kw_only=True)
class Spec:
    """One container. `argv`, `variables`, `path` and the targets of `mounts` may be hostile."""

    argv: Sequence[str]
    variables: Mapping[str, str]
    programs: str = ""
    """A folder that comes first on the PATH, whichever PATH the variables give."""
    folder: Path
    """The writable copy of the buyer's folder. No other container may use it meanwhile."""
    path: str
    """The absolute path of `folder` inside the container."""
    working_folder: str = ""
    """Where the command starts, relative to `path`."""
    umask: int | None = None
    scratch: Path
    """A folder for /tmp and HOME, which is created at the start and removed at the end."""
    image: Path | None = None
    """A hostile tree that takes the place of the host's system. Nothing may change it meanwhile."""
    system: BuyerSystem | None = None
    """Takes that place likewise, unless there is an image."""
    account: ImageUser | None = None
    """The user of the image, if it has one."""
    home: str = HOME
    filled: Collection[str] = ()
    """The targets of those `caches` in which the image's files at the same path appear, too."""
    mounts: Sequence[Mount] = ()
    layers: Sequence[OverlayLayer] = ()
    """They make some of `mounts` writable, count towards `disk_bytes`, and serve only once."""
    granted_folders: Collection[Mount] = ()
    """Those of `mounts` in which the owner's programs may have sockets and named pipes."""
    cores: int
    borrows_up_to: int = 0
    """If set, only one core is its own. It borrows others until all containers have so many."""
    memory_bytes: int
    disk_bytes: int
    """The permitted growth of `folder` and `scratch` together."""
    limits: CallLimits
    priority: Priority
    has_network: bool = False
    list_own_hosts: ListHosts = tuple
    """Gives the names and addresses of the seller on the internet, which the proxy refuses."""
    gpus: Sequence[str] = ()
    caches: Sequence[Mount] = ()
    """Further writable folders, which count towards `disk_bytes`. They may replace /tmp or HOME."""
    scratch_folders: Sequence[str] = ()
    """The targets of further empty folders in `scratch`. They may be hostile."""
    is_added_by_node: Callable[[os.stat_result], bool] = lambda _: False
    """Whether the node has added this file after the start, so that it does not count."""
    has_terminal: bool = False
    """Whether the command's input is a terminal that it controls."""
    takes_shells: bool = False
    is_workspace: bool = False
    """Whether the idle shell of a container that `takes_shells` runs in place of `argv`."""
    watched_environment: Sequence[Mount] | None = None
    """If set, the container notes the programs that it uses of the system, and of these mounts."""
    is_pinned: bool = True
    """Whether the container is bound to `cores` CPUs. One that is often idle should not be."""
    reserves: bool = True
    """False for the node's own work. No bid counts its CPUs, so commands must still get them."""
    subject: str = "the command"
    disk_setting: str = "disk_bytes"
    """The names that messages give the container's program, and its limit on disk space."""

    @property
    def has_host_system(self) -> bool:
        return self.image is None and self.system is None

    @property
    def image_tree(self) -> Tree | None:
        """The image's files, whether they are a folder or the only part of a `system`."""
        if self.image is not None:
            return DiskTree(self.image)
        return self.system.image_tree if self.system else None

    @property
    def supply(self) -> FileSupply | None:
        return self.system.supply if self.system else None


def get_container_uid_gid() -> tuple[int, int] | None:
    """The user and group that must own a container's files; None if they are the node's own."""
    return (NOBODY, NOBODY) if os.geteuid() == 0 else None


def has_program(name: str) -> bool:
    """Whether a container finds this system program, given by its name or absolute path."""
    if "\0" in name or ".." in PurePosixPath(name).parts:
        return False
    if "/" not in name:
        return any(has_program(f"{folder}/{name}") for folder in SYSTEM_PATH.split(":"))
    if not (is_system_path(os.path.normpath(name)) and os.path.isfile(name)):
        return False
    world_executable = 0o001
    is_runnable = (
        os.stat(name).st_mode & world_executable
        if get_container_uid_gid()
        else os.access(name, os.X_OK)
    )
    real = os.path.realpath(name)
    return bool(is_runnable) and is_system_path(real) and not OWNERS_FILES.is_hidden(real)
