"""Resolves a function's packages to exact versions (a lock), and checks which are installed.

An Executor sends the lock with the function, so that every seller installs the same wheels. The
buyer's own machine can run the function too only if it has the locked versions.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from econode.errors import Error
from econode.functions.capture import modules
from econode.functions.progress import Warner
from econode.machine import environments
from econode.machine.environments import NoWheel
from econode.machine.package_index import FULL_PYTHON
from econode.project.distributions import list_with_dependencies
from econode.project.locking import list_lacking, lock_versions
from econode.project.target import TargetPlatform


class Locked(NamedTuple):
    """A lock, and the names of the `packages` in it. There are none if only this machine can run
    the function.

    `is_installed` is True if this machine has the locked versions. `carried` are further packages,
    which have no wheel and are sent as files.
    """

    lock: bytes
    packages: frozenset[str]
    is_installed: bool = True
    carried: frozenset[str] = frozenset()


_LOCAL_ONLY = Locked(b"{}", frozenset())


class Locker:
    """Makes the locks of one Executor.

    `requirements` come from the user. `runs_locally` is True if this machine runs calls too.
    `machine` is the sellers' processor architecture.
    """

    def __init__(
        self, requirements: Sequence[str], runs_locally: bool, warn: Warner, machine: str
    ) -> None:
        self._make_lock = partial(environments.make_lock, machine=machine)
        self._target = TargetPlatform(machine)
        self._requirements = requirements
        self._runs_locally = runs_locally
        self._warn = warn
        self._required_names = set(map(modules.parse_requirement_name, requirements))

    def lock(self, name: str, packages: set[str], obstacle: str) -> Locked:
        """Lock the `packages` that the function `name` uses. Raises Error.

        `obstacle` is the reason why the function must not leave this machine, or empty.
        """
        try:
            if obstacle:
                remedy = "let this machine work: leave out `local`"
                raise Error("cannot-travel", obstacle, name, remedy)
            lock, carried = self._resolve(packages)
        except Error as error:
            if not self._runs_locally or (self._requirements and not obstacle):
                raise
            self._warn(f"{name} runs on this machine alone: {error.detail}")
            return _LOCAL_ONLY
        locked = _list_locked(lock)
        installed = modules.list_versions()
        differing = _find_differing_packages(lock)
        mismatches = [
            f"{package} {locked[package]} (here {installed[package]})"
            for package in sorted(differing)
            if package in installed
        ]
        differs_unrequested = differing & packages and not differing & self._required_names
        if self._runs_locally and differs_unrequested:
            self._warn(
                f"{name} runs on this machine alone: workers would get {', '.join(mismatches)}"
            )
            return _LOCAL_ONLY
        if mismatches:
            self._warn(f"workers get other versions than this program has: {', '.join(mismatches)}")
        self._warn_of_builds(locked)
        is_installed = not differing & (self._required_names | packages)
        return Locked(lock, frozenset(locked), is_installed, frozenset(carried))

    def _warn_of_builds(self, locked: dict[str, str]) -> None:
        """Warn if workers get another build of an installed release, as for torch 2.0+cpu."""
        installed = modules.list_versions()
        has_cuda = any(name.startswith("nvidia-") for name in locked.keys() - installed.keys())
        changed = [
            f"{name} {version} (here {installed[name]})"
            for name, version in locked.items()
            if _strip_build(installed.get(name, "")) == _strip_build(version)
            and (installed[name] != version or (name == "torch" and has_cuda))
        ]
        if changed:
            cost = ", with NVIDIA's large libraries" if has_cuda else ""
            self._warn(
                f"workers get another build{cost}: {', '.join(changed)}; to keep yours, add its"
                " index to the settings of uv or pip"
            )

    def extend(self, first: Locked, packages: set[str]) -> Locked | None:
        """Lock more `packages` than `first` has. Returns None unless sellers can download them all
        in the installed versions. A seller's report must not cause private packages to be sent."""
        try:
            lock, carried = self._resolve(packages)
        except Error:
            return None
        if carried - first.carried or _find_differing_packages(lock) & packages:
            return None
        self._warn_of_builds(
            {
                name: version
                for name, version in _list_locked(lock).items()
                if name not in first.packages
            }
        )
        return first._replace(lock=lock, packages=frozenset(_list_locked(lock)))

    def _resolve(self, packages: set[str]) -> tuple[bytes, set[str]]:
        """Return the lock, and the packages that must be sent as files. Raises Error.

        If a dependency has no wheel, the resolver (uv) may avoid it by choosing an old version of
        the package that needs it. So if the lock differs from the installed versions, a second
        attempt pins the installed versions, and sends the packages without wheels as files.
        """
        installed = modules.list_versions()
        try:
            lock = self._make_lock(
                [*self._requirements, *sorted(packages - self._required_names)], installed
            )
        except NoWheel:
            with suppress(Error):  # report the first error, which names the user's requirements
                return self._resolve_with_installed_pins(packages)
            raise
        if (
            _find_differing_packages(lock) & installed.keys()
            and not _find_differing_packages(lock) & self._required_names
        ):
            with suppress(Error):
                return self._resolve_with_installed_pins(packages)
        return lock, set()

    def _resolve_with_installed_pins(self, packages: set[str]) -> tuple[bytes, set[str]]:
        """Pin pure Python packages to their installed versions.

        Packages without a wheel in the index are returned separately, to be sent as files. Raises
        Error.
        """
        installed = modules.list_packages()
        needed = list_with_dependencies(packages | self._required_names, installed)
        pure = {
            name: installed[name].version
            for name in sorted(needed)
            if installed[name].is_pure and self._permits_installed_version(name)
        }
        carried = set(list_lacking(pure, lock_versions(pure, FULL_PYTHON, self._target)))
        lines = [
            line
            for line in self._requirements
            if modules.parse_requirement_name(line) not in carried
        ]
        lines += sorted((needed | packages) - pure.keys() - self._required_names)
        lines += [f"{name}=={version}" for name, version in pure.items() if name not in carried]
        return self._make_lock(lines, modules.list_versions(), carried), carried

    def _permits_installed_version(self, name: str) -> bool:
        """Whether the user's requirements permit the installed version of a package."""
        from packaging.requirements import Requirement

        requirements = (
            line.partition("--hash")[0]
            for line in self._requirements
            if modules.parse_requirement_name(line) == name
        )
        version = modules.list_versions()[name]
        return all(
            Requirement(requirement).specifier.contains(version, prereleases=True)
            for requirement in requirements
        )


def _strip_build(version: str) -> str:
    """Drop a version's local suffix: 2.0+cpu becomes 2.0."""
    return version.partition("+")[0]


def _list_locked(lock: bytes) -> dict[str, str]:
    return {package.name: package.version for package in environments.decode_lock(lock).packages}


def _find_differing_packages(lock: bytes) -> set[str]:
    """The locked packages that this machine lacks, or has in another release."""
    installed = modules.list_versions()
    return {
        name
        for name, version in _list_locked(lock).items()
        if _strip_build(installed.get(name, "")) != _strip_build(version)
    }
