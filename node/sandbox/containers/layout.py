"""Lays out a container's file system, as options for bubblewrap."""

import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from itertools import count
from pathlib import Path, PurePosixPath

from econode.agents.calling import RunFailed
from econode.exec.formats.container_paths import (
    BASE_PARTS,
    HIDDEN_FOLDERS,
    HOME,
    REPLACED_ETC_FILES,
    STAYED,
    SYSTEM_FOLDERS,
    find_mount_obstacle,
    find_part_obstacle,
    is_system_path,
    is_within,
)
from node.sandbox.containers import gpus, granted_folders, host_programs, image_mounts
from node.sandbox.containers.host_etc import read_host_etc
from node.sandbox.containers.launcher import STAGE
from node.sandbox.containers.layers import make_folders
from node.sandbox.containers.mount_points import chown_to_container, prepare_mount_point
from node.sandbox.containers.owners_files import OWNERS_FILES
from node.sandbox.containers.script import USER, render_start_script
from node.sandbox.containers.spec import (
    START_SCRIPT,
    STEPS_FOLDER,
    BuyerSystem,
    Mount,
    OverlayLayer,
    ShownPart,
    Spec,
    get_container_uid_gid,
)
from node.sandbox.containers.stayed_settings import StayedSettings
from node.sandbox.containers.trees import Tree, has_mount_point

MOUNTS_MAX = 512
USER_ID = 1_000
PUBLIC_STATE = ("/var/cache/fontconfig", "/var/lib/texmf", "/var/lib/ghostscript")
_HARDWARE = ("/sys/devices/system/cpu", "/sys/devices/system/node")
_MASKED = ("/proc/1/mem", "/proc/1/task/1/mem", "/proc/keys", "/proc/cmdline")
_GENERATED_ETC_FILES = {
    "passwd": f"root:x:0:0::/root:/bin/sh\n{USER}:x:{USER_ID}:{USER_ID}::{HOME}:/bin/sh\n"
    "nobody:x:65534:65534::/:/bin/false\n",
    "group": f"root:x:0:\n{USER}:x:{USER_ID}:\nnogroup:x:65534:\n",
    "hosts": f"127.0.0.1 localhost {USER}\n::1 ip6-localhost\n",
    "hostname": f"{USER}\n",
    "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",
}
_TEMPORARY = {"tmp": "/tmp", "var": "/var/tmp", "home": HOME}


class ContainerLayout:
    """Fills a container's scratch folder and lists its mounts. Raises RunFailed and OSError.

    `cleanup` removes the mount points that were added to the buyer's folder.
    """

    def __init__(self, spec: Spec, cpu_files: Mapping[str, str], cleanup: ExitStack) -> None:
        self._spec = spec
        self.options: list[str] = []
        self.sources: list[str] = []
        """The host's paths that the launcher must stage, on a root node."""
        self.overlays: list[tuple[str, str]] = []
        """The granted folders, each with the place at which the launcher mounts its overlay."""
        self.unshielded: list[Mount] = []
        """The granted folders without an overlay, which must be watched for sockets and pipes."""
        self.temporary = [spec.scratch / name for name in _list_temporary(spec)]
        """The folders that last only as long as the container, and count towards its quota."""
        self.temporary += [layer.upper for layer in spec.layers]
        self.devices = gpus.list_devices(spec.gpus)
        self.fuse_folder = ""
        """Where the launcher mounts the parts of a buyer's system that have not fully arrived."""
        self.fillings: list[tuple[str, ...]] = []
        """The writable overlays. Each has a lower, an upper, a work folder, and its own place."""
        self.layers = [
            (str(x.mount.source.resolve()), str(x.upper), str(x.work), str(x.merged))
            for x in spec.layers
        ]
        """The overlays over environments and a buyer's packages, in the same form."""
        self.stayed: StayedSettings | None = None
        self._image_source = ""
        """The image's folder, as the launcher finds it."""
        self._installations: dict[Mount, ShownPart] = {}
        """Those of a buyer's system. Their sources are paths for bubblewrap."""
        _check(spec)
        hidden = []  # an image or a buyer's system has none of the owner's files
        if tree := spec.image_tree:
            self._add_image(tree)
        elif spec.system is not None:
            self._add_buyer_system(spec.system)
            self._add_placeholders(spec.system.stayed, cleanup)
        else:
            hidden = self._add_host_system()
        self._add_kernel_files(hidden)
        contents = {x: text.encode() for x, text in cpu_files.items()}
        for target, content in {START_SCRIPT: render_start_script(spec), **contents}.items():
            source = spec.scratch / os.path.basename(target)
            _write(source, content)
            self._bind("--ro-bind", Mount(source, target))
        if spec.takes_shells:
            (steps := spec.scratch / "steps").mkdir()
            steps.chmod(0o755)
            self._bind("--ro-bind", Mount(steps, STEPS_FOLDER))
        self._add_folders(hidden, cleanup)
        # These are in memory, and nothing would count what is written there.
        for folder in ("/", "/dev", *hidden):
            if folder != spec.path:
                self.options += ["--remount-ro", folder]

    def stage(self, source: Path) -> str:
        """Make a path of the host reachable for bubblewrap, and return its name there."""
        resolved = str(source.resolve(strict=True))
        if not get_container_uid_gid():
            return resolved
        self.sources.append(resolved)
        return f"{STAGE}/{len(self.sources) - 1}"

    def _bind(self, option: str, mount: Mount) -> None:
        self.options += [option, self.stage(mount.source), mount.target]

    def _show(self, paths: Iterable[str]) -> None:
        for path in paths:
            if os.path.islink(path):
                self.options += ["--symlink", os.readlink(path), path]
            elif os.path.exists(path):
                self.options += ["--ro-bind", path, path]

    def _add_host_system(self) -> list[str]:
        """Returns the folders that must be hidden in it."""
        self._show((*SYSTEM_FOLDERS, *PUBLIC_STATE))
        self._add_etc()
        granted = [str(mount.source.resolve()) for mount in self._spec.granted_folders]
        owners = [x for x in OWNERS_FILES.hidden if not is_within(x, *granted)]
        for path in owners:
            if os.path.lexists(path) and not os.path.isdir(path):
                self.options += ["--ro-bind", os.devnull, path]  # unlike --dev-bind, unreadable
        folders = [*(x for x in HIDDEN_FOLDERS if not is_within(x, *owners)), *owners]
        return [x for x in folders if os.path.isdir(x) and os.path.realpath(x) == x]

    def _add_image(self, tree: Tree) -> None:
        source, system = self._spec.image, self._spec.system
        if source is not None:
            staged = self.stage(source)
        else:
            assert system is not None
            if len(system.parts) > 1 or system.links or system.parts[0].is_writable:
                raise RunFailed("crashed", "expected an image without further parts or links")
            source, (staged,) = system.parts[0].source, self._stage_parts(system)
        self._image_source = str(source.resolve()) if source else f"{self.fuse_folder}/0"
        own_files = self._write_own_files()
        self.options += image_mounts.list_options(tree, staged, self._list_mount_points(own_files))
        self._add_host_files(own_files)

    def _add_buyer_system(self, system: BuyerSystem) -> None:
        _check_system(system)
        own_files = self._write_own_files()
        points = self._list_mount_points(own_files)
        parts = dict(zip(system.parts, self._stage_parts(system), strict=True))
        for part, staged in parts.items():
            if part.target not in BASE_PARTS and not _is_replaced(part, self._spec):
                self._installations[Mount(Path(staged), part.target)] = part
                points[part.target] = True
        for part, staged in parts.items():
            if part.target in BASE_PARTS:
                self.options += image_mounts.list_options(part.tree, staged, points, part.target)
        for path, target in system.links.items():
            self.options += ["--symlink", target, path]
        self._add_host_files(own_files)

    def _add_placeholders(self, settings: Sequence[str], cleanup: ExitStack) -> None:
        if settings:
            self.stayed = StayedSettings(settings, folder := self._spec.scratch / "stayed")
            cleanup.callback(self.stayed.close)
            self._bind("--ro-bind", Mount(folder, STAYED))

    def _stage_parts(self, system: BuyerSystem) -> list[str]:
        """Where bubblewrap finds each part."""
        served = ""
        if system.supply is not None:
            (folder := self._spec.scratch / "system").mkdir()
            self.fuse_folder = str(folder.resolve())
            served = self.stage(folder)
        numbers = count()
        layered: dict[Tree, str] = {}
        staged = []
        for part in system.parts:
            number = None if part.source else next(numbers)
            if part.is_writable and part.tree not in layered:
                lower = part.source.resolve() if part.source else f"{self.fuse_folder}/{number}"
                layered[part.tree] = self._stage_layer(str(lower))
            if part.is_writable:
                staged.append(layered[part.tree])
            else:
                staged.append(self.stage(part.source) if part.source else f"{served}/{number}")
        return staged

    def _stage_layer(self, lower: str) -> str:
        upper, work, merged = make_folders(self._spec.scratch / f"layer-{len(self.layers)}")
        self.layers.append((lower, str(upper), str(work), str(merged)))
        self.temporary.append(upper)
        return self.stage(merged)

    def _write_own_files(self) -> list[Mount]:
        """The files that cover those in the /etc of an image or a buyer's system."""
        files = [Mount(self._spec.scratch / name, f"/etc/{name}") for name in REPLACED_ETC_FILES]
        contents = {name: text.encode() for name, text in _GENERATED_ETC_FILES.items()}
        if account := self._spec.account:
            contents |= {"passwd": account.users, "group": account.groups}
        for file in files:
            _write(file.source, contents.get(file.source.name, b""))
        return files

    def _list_mount_points(self, own_files: list[Mount]) -> dict[str, bool]:
        """The target of each later mount, and whether it is a folder."""
        spec = self._spec
        mounts = (*own_files, *spec.caches, *_list_mounts(spec))
        points = {mount.target: mount.source.is_dir() for mount in mounts}
        return points | dict.fromkeys((spec.path, *_list_temporary(spec).values()), True)

    def _add_host_files(self, own_files: list[Mount]) -> None:
        drivers = host_programs.list_driver_files() if self._spec.gpus else []
        for file in (*own_files, *host_programs.list_start_files(), *drivers):
            self._bind("--ro-bind", file)

    def _add_kernel_files(self, hidden: list[str]) -> None:
        self._show((*_HARDWARE, *(gpus.SYSTEM_FILES if self.devices else ())))
        self.options += ["--proc", "/proc", "--dev", "/dev"]
        self.options += ["--dir", "/sys/class/net"]  # or UCX prints an error into the output
        for path in (*hidden, "/dev/shm"):
            self.options += ["--tmpfs", path]
        for path in _MASKED:
            if is_within(path, "/proc/1") or os.path.exists(path):
                self.options += ["--dev-bind", os.devnull, path]
        for device in self.devices:
            self._bind("--dev-bind", Mount(device, f"/dev/{device.name}"))

    def _add_etc(self) -> None:
        host = read_host_etc()
        folder = self._spec.scratch / "etc"
        folder.mkdir()
        chown_to_container(folder)
        for name, text in _GENERATED_ETC_FILES.items():
            _write(folder / name, text.encode())
        for name, content in host.files.items():
            _write(folder / name, content)
        (folder / "mtab").symlink_to("/proc/self/mounts")
        self._bind("--bind", Mount(folder, "/etc"))
        self.options += [*host.options, "--remount-ro", "/etc"]

    def _add_folders(self, hidden: list[str], cleanup: ExitStack) -> None:
        """Mount the temporary folders and the buyer's, each before those inside it."""
        spec = self._spec
        writable = [Mount(spec.scratch / x, target) for x, target in _list_temporary(spec).items()]
        for mount in writable:
            mount.source.mkdir()
        writable += [Mount(spec.folder, spec.path), *spec.caches]
        for mount in writable:
            chown_to_container(mount.source)
        mounts = (*self._installations, *writable, *_list_mounts(spec))
        mounts_by_target = {mount.target: mount for mount in mounts}
        read_only = (*PUBLIC_STATE, *set(HIDDEN_FOLDERS).difference(hidden))
        for target, mount in sorted(mounts_by_target.items()):
            if spec.has_host_system and is_within(target, *read_only):
                detail = f"this seller cannot mount anything at {target!r}; move the folder"
                raise RunFailed("crashed", detail)
            parents = map(str, PurePosixPath(target).parents)
            enclosing = (mounts_by_target[path] for path in parents if path in mounts_by_target)
            is_folder = mount in self._installations or mount.source.is_dir()
            if (outer := next(enclosing, None)) in self._installations:
                self._require_mount_point(target, is_folder, outer)
            elif outer:
                prepare_mount_point(
                    target, is_folder, outer, cleanup if outer in writable else None
                )
            if mount in self._installations:
                option = "--bind" if self._installations[mount].is_writable else "--ro-bind"
                self.options += [option, str(mount.source), target]
            elif mount in spec.caches and target in spec.filled:
                self._bind_filled(mount)
            elif mount in spec.granted_folders:
                self._bind_granted(mount)
            elif layer := _find_layer(spec, mount):
                self._bind_layered(mount, layer)
            else:
                self._bind("--bind" if mount in writable else "--ro-bind", mount)

    def _require_mount_point(self, target: str, is_folder: bool, installation: Mount) -> None:
        tree = self._installations[installation].tree
        if not has_mount_point(tree, target.removeprefix(installation.target), is_folder):
            detail = f"cannot mount {target!r} within your installation {installation.target!r}"
            raise RunFailed("crashed", f"{detail}; move one of the two")

    def _bind_filled(self, mount: Mount) -> None:
        """Mount points are in the upper layer, where they cover any link of the image."""
        scratch = self._spec.scratch.resolve()
        work, merged = (scratch / f"{name}-{len(self.fillings)}" for name in ("work", "merged"))
        work.mkdir()
        merged.mkdir()
        lower = self._image_source + mount.target
        self.fillings.append((lower, *map(str, (mount.source.resolve(), work, merged))))
        self._bind("--bind", Mount(merged, mount.target))

    def _bind_layered(self, mount: Mount, layer: OverlayLayer) -> None:
        """A further mount of a part of the environment, such as its `bin`, shows the layer too."""
        source = layer.merged / mount.source.relative_to(layer.mount.source)
        source.mkdir(parents=True, exist_ok=True)  # it stands in until the launcher has mounted
        self._bind("--bind", Mount(source, mount.target))

    def _bind_granted(self, mount: Mount) -> None:
        source = mount.source.resolve(strict=True)
        overlay = self._spec.scratch.resolve() / f"overlay-{len(self.overlays)}"
        overlay.mkdir(exist_ok=True)
        if granted_folders.can_overlay(source, overlay):
            self.overlays.append((str(source), str(overlay)))
            self._bind("--ro-bind", Mount(overlay, mount.target))
        else:
            granted_folders.check(mount)
            self.unshielded.append(mount)
            self._bind("--ro-bind", mount)


def _write(path: Path, content: bytes) -> None:
    path.write_bytes(content)
    path.chmod(0o644)


def _list_temporary(spec: Spec) -> dict[str, str]:
    """The target of each folder in `scratch` that the command can write to."""
    return _TEMPORARY | {f"scratch-{number}": x for number, x in enumerate(spec.scratch_folders)}


def _is_replaced(part: ShownPart, spec: Spec) -> bool:
    """An environment, an included folder or a granted one takes the place of an installation.

    Writable packages are shown within such a folder, since Julia and R add theirs to conda's.
    """
    mounts = _list_mounts(spec)
    outer = spec.granted_folders if part.is_writable else mounts
    is_inside = is_within(part.target, spec.path, *(mount.target for mount in outer))
    return is_inside or any(mount.target == part.target for mount in mounts)


def _find_layer(spec: Spec, mount: Mount) -> OverlayLayer | None:
    return next((x for x in spec.layers if mount.source.is_relative_to(x.mount.source)), None)


def _list_mounts(spec: Spec) -> list[Mount]:
    """The mounts, without repetitions and without system files that are in place anyway."""
    mounts = dict.fromkeys(spec.mounts)
    return [
        mount
        for mount in mounts
        if not (str(mount.source) == mount.target and is_system_path(mount.target))
    ]


def _check_system(system: BuyerSystem) -> None:
    """bubblewrap would follow a link in the root folder, so nothing may be mounted behind one."""
    targets = [part.target for part in system.parts]
    for path, target in system.links.items():
        is_in_the_way = any(is_within(other, path) for other in targets)
        if path not in SYSTEM_FOLDERS[1:] or is_in_the_way or not target or "\0" in target:
            raise RunFailed("crashed", f"a system cannot have a link at {path[:80]!r}")
    if any(part.is_writable and part.target in (*BASE_PARTS, "/") for part in system.parts):
        raise RunFailed("crashed", "expected a system of which only packages are writable")
    for target in targets:
        if flaw := find_part_obstacle(target):
            raise RunFailed("crashed", flaw)
        if targets.count(target) > 1:
            raise RunFailed("crashed", f"expected one part at {target!r}, got several")


def _check(spec: Spec) -> None:
    if len(spec.mounts) > MOUNTS_MAX:
        raise RunFailed("crashed", f"expected at most {MOUNTS_MAX} mounts, got {len(spec.mounts)}")
    if is_system_path(str(spec.scratch.resolve())):
        detail = "the seller's home is in a system folder, which containers can read"
        raise RunFailed("crashed", f"{detail}; move it, for example to /var/lib/econode")
    targets = [spec.path, *spec.scratch_folders, *(mount.target for mount in _list_mounts(spec))]
    for target in targets:
        # A read-only mount may lie within the home directory, though that is a reserved folder.
        is_in_home = target != spec.path and target.startswith(f"{HOME}/")
        if flaw := find_mount_obstacle(target.replace(HOME, "/home", 1) if is_in_home else target):
            raise RunFailed("crashed", flaw)
        if (number := targets.count(target)) > 1:
            raise RunFailed("crashed", f"expected one mount at {target!r}, got {number}")
