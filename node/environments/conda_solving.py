"""Chooses conda-forge's packages for a seller's processor, by py-rattler's solver."""

import asyncio
import os
import re
from collections.abc import Sequence
from importlib.util import find_spec

from econode.errors import Error
from econode.machine.cache_folder import find_cache
from econode.machine.package_index import GLIBC_MIN
from node.environments.description import CondaPackage, Description
from node.environments.memo import get_or_compute

TOOLS_PREFIX = "/run/tools"
_SYSTEM = {"__unix": "0", "__linux": "4.18", "__glibc": "{}.{}".format(*GLIBC_MIN)}
_SPEC = re.compile(r"[a-z0-9_][\w.+-]*([<>=!~][\w.*,|<>=!~+]+)?")
"""A name with an optional version. It cannot name a channel, a URL or a file."""


def find_channel() -> str:
    """conda-forge's URL, at the mirror that the owner names by conda's own variable, if any."""
    if mirror := os.environ.get("CONDA_CHANNEL_ALIAS"):
        return f"{mirror.rstrip('/')}/conda-forge"
    from rattler import Channel

    return Channel("conda-forge").base_url.rstrip("/")


def name_subdir(machine: str) -> str:
    return "linux-64" if machine == "x86_64" else f"linux-{machine}"


def describe_tools(specs: Sequence[str], machine: str) -> bytes:
    """Describe an environment that holds these programs. Raises Error."""
    for spec in specs:
        if not _SPEC.fullmatch(spec):
            detail = f"expected a package of conda-forge, such as make or nodejs=22, got {spec!r}"
            raise Error("invalid-request", detail)

    def compute(_: object) -> list[str]:
        return [Description(machine, TOOLS_PREFIX, conda=solve(specs, machine)).encode().decode()]

    [text] = get_or_compute((sorted(specs), machine, os.getenv("CONDA_CHANNEL_ALIAS")), compute)
    return text.encode()


def solve(specs: Sequence[str], machine: str, pins: Sequence[str] = ()) -> list[CondaPackage]:
    """The packages for `specs`. `pins` bind only packages that are needed. Raises Error."""
    if find_spec("rattler") is None:
        detail = "conda's packages cannot be chosen without py-rattler"
        raise Error("not-installed", detail, remedy="install Econode with the extra `native`")
    import rattler

    system = [
        rattler.GenericVirtualPackage(
            rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0")
        )
        for name, version in _SYSTEM.items()
    ]
    try:
        solving = rattler.solve(
            [find_channel()],
            specs,
            gateway=rattler.Gateway(find_cache() / "conda"),
            platforms=[rattler.Subdir(name_subdir(machine)), "noarch"],  # type: ignore[arg-type]
            virtual_packages=system,
            constraints=pins,
        )
        records = asyncio.run(solving)
    except Exception as error:  # py-rattler's errors have no common base
        cause = " ".join(str(error).split())[:600]
        detail = f"conda-forge has no such packages for Linux on {machine}: {cause}"
        remedy = "check their names and versions, and that conda-forge can be reached"
        raise Error("cannot-lock", detail, remedy=remedy) from None
    return [
        CondaPackage(f"{record.subdir}/{record.file_name}", (record.sha256 or b"").hex())
        for record in sorted(records, key=lambda record: record.file_name)
    ]
