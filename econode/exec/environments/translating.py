"""Chooses wheels for a seller whose system or processor differs from the buyer's."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from econode.exec.environments.lock_files import LockFile, Platform, list_deviations
from econode.machine.environments import Package, list_torch_options
from econode.project.locking import find_dependencies, list_lacking, lock_versions
from econode.project.target import TargetPlatform


class WheelTranslation(NamedTuple):
    """The inputs that decide the wheels, which therefore serve as a cache key."""

    home: Platform
    target: TargetPlatform
    versions: Mapping[str, str]
    """The installed packages that came from an index."""
    installed: Sequence[str]
    """The names of all installed packages."""
    portable: Sequence[str]
    """The installed packages whose files can be copied to any platform."""
    conditional_needs: Mapping[str, Sequence[str]]
    """Each installed package's requirements that hold only on some platforms."""
    lock_file: LockFile

    def lock(self) -> tuple[list[Package], list[str]]:
        """Return the wheels, and the added dependencies that have none. Raises Error."""
        python = self.home.python
        preferred = self.lock_file.versions
        pins = {name: self._choose_build(name) for name in self.versions}
        packages = lock_versions(pins, python, self.target)
        substitutes = {
            name: preferred[name]
            for name in list_lacking(pins, packages)
            if name in preferred and name not in self.portable
        }
        packages += lock_versions(substitutes, python, self.target)
        needs = list(self.lock_file.needs)
        for name in list_lacking(self.conditional_needs, packages):
            needs += self.conditional_needs[name]
        added = find_dependencies(packages, needs, self.installed, preferred, python, self.target)
        packages += lock_versions(added, python, self.target)
        return packages, list_lacking(added, packages)

    def _choose_build(self, name: str) -> str:
        """The installed version, with the suffix that selects a build of PyTorch for Linux."""
        version = self.versions[name]
        if self.home.system == "linux" or not list_torch_options(name, f"{version}+cpu"):
            return version
        if not self.target.has_gpu:
            return f"{version}+cpu"  # on Linux the plain version is a CUDA build
        locked = self.lock_file.versions.get(name, "")
        return locked if locked.startswith(f"{version}+") else version

    def list_notices(self, packages: Sequence[Package]) -> list[str]:
        """The differences between these wheels and the packages at home."""
        there = {package.name: package.version for package in packages}
        machine = self.target.machine
        notices = [f"your Python and packages run as their builds for Linux on {machine}"]
        if new := [f"{name} {there[name]}" for name in there if name not in self.versions]:
            notices.append(f"only there: {', '.join(new)}")
        changed = [
            f"{name} {there[name]} (here {version})"
            for name, version in self.versions.items()
            if there.get(name, version) != version
        ]
        if changed:
            notices.append(f"in other versions there: {', '.join(changed)}")
        if "torch" in there and self.home.system != "linux":
            notices.append(self._describe_torch(there))
        return notices + list_deviations(self.lock_file.name, self.lock_file.versions, there)

    def _describe_torch(self, there: Mapping[str, str]) -> str:
        build = there["torch"].partition("+")[2]
        if not build:  # PyPI's build has CUDA only for some processors and releases
            build = "cu" if any(name.startswith("nvidia-cu") for name in there) else "cpu"
        kind = "CUDA" if build.startswith("cu") else build.upper()
        grant = "a GPU" if self.target.has_gpu else "no GPU"
        return f"torch runs as its {kind} build; the seller grants you {grant}"
