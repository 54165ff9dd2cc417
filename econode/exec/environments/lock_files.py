"""Reads what a project's uv.lock or pixi.lock chooses for a seller's platform."""

import tomllib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from packaging.markers import Marker

from econode.exec.environments.memo import Watch
from econode.machine.environments import normalize
from econode.plain_text import decode

if TYPE_CHECKING:
    from rattler import RepoDataRecord


class LockFile(NamedTuple):
    """The choices of the file `name` for one platform. All are empty without such a file."""

    name: str = ""
    versions: Mapping[str, str] = {}
    """The versions of the packages from Python's indexes."""
    needs: Sequence[str] = ()
    """Those of `versions` that the project needs there, but not at home."""
    conda: Sequence["RepoDataRecord"] = ()
    conda_at_home: frozenset[str] = frozenset()
    """The names of conda's packages for the buyer's platform."""


class Platform(NamedTuple):
    """`system` is a value of `sys.platform`, and `python` a full version."""

    system: str
    machine: str
    python: str

    def meets(self, marker: str) -> bool:
        is_apple_silicon = (self.system, self.machine) == ("darwin", "aarch64")
        values = {
            "sys_platform": self.system,
            "platform_system": self.system.title(),
            "platform_machine": "arm64" if is_apple_silicon else self.machine,
            "python_full_version": self.python,
            "python_version": self.python.rpartition(".")[0],
        }
        return Marker(marker).evaluate(values)

    @property
    def subdir(self) -> str:
        from econode.exec.environments.conda.conda_solving import name_subdir

        if self.system == "linux":
            return name_subdir(self.machine)
        return "osx-64" if self.machine == "x86_64" else "osx-arm64"


def read_uv_lock(
    folders: Sequence[Path], home: Platform, there: Platform, watch: Watch, notices: list[str]
) -> LockFile:
    """Read the first uv.lock in `folders`."""
    for path in (folder / "uv.lock" for folder in folders):
        watch(str(path))
        if path.is_file():
            try:
                lock = tomllib.loads(decode(path.read_bytes()))
                return _select(lock.get("package", []), home, there)
            except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
                notices.append(_describe_unread(path, error))
                break
    return LockFile()


def _select(packages: list[dict[str, Any]], home: Platform, there: Platform) -> LockFile:
    candidates: dict[str, set[str]] = {}
    needs = set()
    for package in packages:
        markers = package.get("resolution-markers")
        if "registry" in package["source"] and (not markers or any(map(there.meets, markers))):
            candidates.setdefault(package["name"], set()).add(str(package["version"]))
        if package["source"].get("virtual") == ".":  # no installed metadata lists its needs
            for need in package.get("dependencies", ()):
                marker = need.get("marker")
                if marker and there.meets(marker) and not home.meets(marker):
                    needs.add(need["name"])
    # Several versions remain if extras choose between them, and the chosen extras are unknown.
    versions = {name: min(found) for name, found in candidates.items() if len(found) == 1}
    return LockFile("uv.lock", versions, sorted(needs & candidates.keys()))


def read_pixi_lock(
    prefix: str, home: str, there: str, watch: Watch, notices: list[str]
) -> LockFile:
    """Read the lock of pixi's environment at `prefix`. `home` and `there` are conda's subdirs."""
    project, separator, name = prefix.rpartition("/.pixi/envs/")
    path = Path(project, "pixi.lock")
    if not separator:
        return LockFile()
    watch(str(path))
    try:
        return _read_pixi_environment(path, name, home, there) if path.is_file() else LockFile()
    except Exception as error:  # py-rattler's errors have no common base
        notices.append(_describe_unread(path, error))
        return LockFile()


def _read_pixi_environment(path: Path, name: str, home: str, there: str) -> LockFile:
    import rattler

    environment = rattler.LockFile.from_path(path).environment(name)
    if environment is None:
        return LockFile()
    platforms = {str(platform.subdir): platform for platform in reversed(environment.platforms())}
    if not {home, there} <= platforms.keys():
        return LockFile()
    list_wheels = environment.pypi_packages_for_platform
    list_records = environment.conda_repodata_records_for_platform
    versions = {
        normalize(package.name): package.version
        for package in list_wheels(platforms[there]) or ()
        if package.location.endswith(".whl")
    }
    wheels_at_home = {normalize(package.name) for package in list_wheels(platforms[home]) or ()}
    return LockFile(
        path.name,
        versions,
        sorted(versions.keys() - wheels_at_home),
        list_records(platforms[there]) or (),
        frozenset(record.name.normalized for record in list_records(platforms[home]) or ()),
    )


def _describe_unread(path: Path, error: Exception) -> str:
    return f"{path.name} is not used, since it cannot be read: {' '.join(str(error).split()):.200}"


def list_deviations(file: str, locked: Mapping[str, str], chosen: Mapping[str, str]) -> list[str]:
    """A notice of the `chosen` versions that differ from those in the lock `file`, if any do."""
    differing = [
        f"{name} {version} (locked {locked[name]})"
        for name, version in sorted(chosen.items())
        if locked.get(name, version) != version
    ]
    return [f"not as in {file}: {', '.join(differing)}"] if differing else []
