"""Locks installed packages for a seller's platform, and so finds those that the index lacks.

`python` is a full version of Python throughout. Functions raise Error.
"""

import re
import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from econode.errors import Error
from econode.machine import environments, package_index
from econode.machine.environments import NoWheel, Package, list_torch_options
from econode.project.target import TargetPlatform


def lock_versions(
    versions: Mapping[str, str], python: str, target: TargetPlatform
) -> list[Package]:
    """Lock just these versions, without their dependencies.

    A package without a wheel is left out; no other build replaces it.
    """
    pins = _normalize_versions(versions)
    packages = _lock_available(dict(pins), python, target, [])
    for name in list_lacking(pins, packages):
        if options := list_torch_options(name, pins[name]):
            with suppress(Error):  # the caller reports the package as left out
                packages += _lock_available({name: pins[name]}, python, target, options)
    return packages


def list_lacking(names: Collection[str], packages: Sequence[Package]) -> list[str]:
    return sorted(set(names) - {package.name for package in packages})


def _normalize_versions(versions: Mapping[str, str]) -> dict[str, str]:
    """Spell the versions as an index does, and drop the packages that no index could have."""
    from packaging.version import InvalidVersion, Version

    pins = {}
    for name, version in versions.items():
        with suppress(InvalidVersion):
            pins[name] = str(Version(version))
    return {name: version for name, version in pins.items() if environments.is_pin(name, version)}


def _format_pins(pins: Mapping[str, str], operator: str = "===") -> str:
    return "\n".join(f"{name}{operator}{version}" for name, version in pins.items())


def _make_command(python: str, target: TargetPlatform) -> tuple[list[str], dict[str, str]]:
    return package_index.make_command("compile", python, target.machine, glibc=target.glibc)


def list_unresolved(message: str, names: Collection[str]) -> set[str]:
    """Those of the pinned packages `names` for which uv's `message` reports no wheel."""
    if "No solution found" not in message:
        return set()
    return set(names).intersection(re.findall(r"([a-z0-9-]+)==", message))


def _lock_available(
    pins: dict[str, str], python: str, target: TargetPlatform, options: list[str]
) -> list[Package]:
    """Lock `pins`, after removing from it each package for which uv finds no wheel."""
    command, variables = _make_command(python, target)
    with tempfile.TemporaryDirectory(prefix="econode-lock-") as folder:
        command += [*options, "--no-deps", "--generate-hashes", "-o", f"{folder}/pylock.toml"]
        while pins:
            requirements = _format_pins(pins)
            try:
                text = environments.run_compile(command, variables, requirements, target.machine)
            except Error as error:
                missing = list_unresolved(error.detail, pins)
                if not missing:
                    raise
                for name in missing:
                    del pins[name]
            else:
                return environments.read_packages(text, folder)
    return []


def find_dependencies(
    packages: Sequence[Package],
    needs: Sequence[str],
    installed: Collection[str],
    preferred: Mapping[str, str],
    python: str,
    target: TargetPlatform,
) -> dict[str, str]:
    """The versions of the dependencies of `packages` at the seller, besides those `installed`.

    `needs` are further requirements. A version is empty if the package has no wheel.
    """
    # PyTorch's builds for CPUs are in an index of their own, and their dependencies are installed.
    pins = {
        name: version
        for name, version, _ in packages
        if not (list_torch_options(name, version) and version.endswith("+cpu"))
    }
    requirements = "\n".join([_format_pins(pins), *needs])
    lacking: dict[str, str] = {}
    command, variables = _make_command(python, target)
    with tempfile.TemporaryDirectory(prefix="econode-lock-") as folder:
        # As overrides, the installed versions stay even if they contradict each other.
        Path(folder, "pins.txt").write_text(_format_pins(pins))
        # uv prefers the versions that its output file already has.
        output = Path(folder, "resolved.txt")
        output.write_text(_format_pins(_normalize_versions(preferred), "=="))
        command += [f"--overrides={folder}/pins.txt", f"--excludes={folder}/without.txt"]
        torch_options: list[str] = []
        while True:
            Path(folder, "without.txt").write_text("\n".join({*installed, *lacking} - pins.keys()))
            attempt = [*command, *torch_options, "-o", str(output)]
            try:
                text = environments.run_compile(attempt, variables, requirements, target.machine)
                break
            except NoWheel as error:
                options = list_torch_options(error.package, pins.get(error.package, ""))
                if options and not torch_options:
                    torch_options = options
                elif error.package in lacking:
                    raise
                else:
                    lacking[error.package] = ""
    resolved = re.findall(r"(?m)^([a-z0-9-]+)=+(\S+)", text)
    return {name: version for name, version in resolved if name not in pins} | lacking
