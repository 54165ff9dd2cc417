"""Chooses conda's packages for a seller's platform, by py-rattler's solver."""

import os
import re
from collections.abc import Iterator, Sequence
from importlib.util import find_spec
from typing import TYPE_CHECKING
from urllib.parse import unquote

from econode.errors import Error
from econode.exec.environments.description import (
    CHANNEL,
    CHANNEL_REMEDY,
    DEFAULT_CHANNEL,
    CondaPackage,
    Description,
)
from econode.exec.environments.memo import get_or_compute
from econode.machine.cache_folder import find_cache
from econode.project.target import TargetPlatform

if TYPE_CHECKING:
    from rattler import RepoDataRecord

TOOLS_PREFIX = "/run/tools"
_CUDA = 12, 0
_LINUX = 4, 18
"""The versions that are assumed of a seller that does not state them."""
_SPEC = re.compile(rf"(?:({CHANNEL})::)?[a-z0-9_][\w.+-]*([<>=!~][\w.*,|<>=!~+]+)?")
"""A name with an optional channel and version. It cannot name a URL or a file."""
_IN_CHANNEL = re.compile(rf".*/({CHANNEL}/(?:noarch|(?:linux|osx)-\w+)/[^/]+)")
"""Captures the end of an archive's URL, such as `bioconda/noarch/multiqc-1-0.conda`."""


def find_channel(name: str) -> str:
    """A channel's URL, at the mirror that the owner names by conda's own variable, if any."""
    if mirror := os.environ.get("CONDA_CHANNEL_ALIAS"):
        return f"{mirror.rstrip('/')}/{name}"
    from rattler import Channel

    return Channel(name).base_url.rstrip("/")


def parse_package(url: str, sha256: str, target: TargetPlatform) -> CondaPackage | None:
    """The package at a URL; None if the seller would not download it."""
    matched = _IN_CHANNEL.fullmatch(unquote(url))
    if not (matched and sha256):
        return None
    package = CondaPackage(matched[1].removeprefix(f"{DEFAULT_CHANNEL}/"), sha256)
    return package if package.channel in (DEFAULT_CHANNEL, *target.channels) else None


def parse_record(record: "RepoDataRecord", target: TargetPlatform) -> CondaPackage | None:
    return parse_package(record.url, (record.sha256 or b"").hex(), target)


def name_subdir(machine: str) -> str:
    return "linux-64" if machine == "x86_64" else f"linux-{machine}"


def describe_tools(specs: Sequence[str], target: TargetPlatform) -> bytes:
    """Describe an environment that holds these programs. Raises Error."""
    for spec in specs:
        matched = _SPEC.fullmatch(spec)
        if not matched:
            detail = f"expected a package of conda-forge, such as make or nodejs=22, got {spec!r}"
            raise Error("invalid-request", detail)
        if matched[1] not in (None, DEFAULT_CHANNEL, *target.channels):
            detail = f"the seller does not allow the conda channel {matched[1]}"
            raise Error("invalid-request", detail, remedy=CHANNEL_REMEDY)
    target = target._replace(lacking=(), has_gpu=False, cuda=None)

    def compute(_: object) -> list[str]:
        description = Description(target.machine, TOOLS_PREFIX, conda=solve(specs, target))
        return [description.encode().decode()]

    [text] = get_or_compute((sorted(specs), target, os.getenv("CONDA_CHANNEL_ALIAS")), compute)
    return text.encode()


def _locate_spec(spec: str) -> str:
    """Replace a channel's name with its URL, since py-rattler knows no mirror."""
    channel, _, rest = spec.rpartition("::")
    return f"{find_channel(channel)}::{rest}" if channel else spec


def _list_virtual_packages(target: TargetPlatform) -> Iterator[tuple[str, str, str]]:
    """The name, version and build of each package by which conda describes a machine."""
    yield "__unix", "0", "0"
    yield "__linux", "{}.{}".format(*target.linux or _LINUX), "0"
    yield "__glibc", "{}.{}".format(*target.glibc), "0"
    yield "__archspec", "1", target.microarchitecture or target.machine
    if target.has_gpu:
        yield "__cuda", "{}.{}".format(*target.cuda or _CUDA), "0"


def solve(
    specs: Sequence[str],
    target: TargetPlatform,
    pins: Sequence[str] = (),
    preferred: Sequence["RepoDataRecord"] = (),
    channels: Sequence[str] = (),
) -> list[CondaPackage]:
    """The packages for `specs`. `pins` bind only packages that are needed. Raises Error.

    They come from conda-forge, then from the channels that `specs` name, and then from `channels`.
    """
    if find_spec("rattler") is None:
        detail = "conda's packages cannot be chosen without py-rattler"
        raise Error("not-installed", detail, remedy="install it, or Econode's extra `native`")
    import asyncio  # here, since every `exec` loads this module and few need to solve

    import rattler

    named = [spec.partition("::")[0] for spec in specs if "::" in spec]
    channels = list(dict.fromkeys([DEFAULT_CHANNEL, *named, *channels]))
    system = [
        rattler.GenericVirtualPackage(
            rattler.PackageName(name), rattler.Version(version), rattler.BuildString(build)
        )
        for name, version, build in _list_virtual_packages(target)
    ]
    subdir = name_subdir(target.machine)
    try:
        solving = rattler.solve(
            list(map(find_channel, channels)),
            list(map(_locate_spec, specs)),
            gateway=rattler.Gateway(find_cache() / "conda"),
            platforms=[rattler.Subdir(subdir), "noarch"],
            virtual_packages=system,
            constraints=pins,
            locked_packages=preferred,
        )
        records = asyncio.run(solving)
    except Exception as error:  # py-rattler's errors have no common base
        cause = " ".join(str(error).split())[:600]
        sources = " with ".join(channels)
        detail = f"{sources} has no such packages for Linux on {target.machine}: {cause}"
        remedy = "check their names and versions, and that the channels can be reached"
        if others := [f"{name}::NAME" for name in target.channels if name not in channels]:
            remedy += f"; this seller also allows {', '.join(others)}"
        raise Error("cannot-lock", detail, remedy=remedy) from None
    packages = []
    for record in sorted(records, key=lambda record: record.file_name):
        package = parse_record(record, target)
        if package is None:
            detail = f"{record.file_name} has no hash, or the seller does not allow its channel"
            raise Error("cannot-lock", detail, remedy=CHANNEL_REMEDY)
        packages.append(package)
    return packages
