"""The format in which a buyer describes its environment to a seller."""

from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from econode.errors import Error
from econode.machine.environments import PACKAGES_MAX, Lock, decode_lock
from econode.machine.platforms import GLIBC_MIN

DESCRIPTION_BYTES_MAX = 1 << 20
NEUTRAL_PREFIX = "/run/environment"
"""The path in the container of an environment that cannot be at the buyer's path."""
_NAMES_SHOWN = 4
_NAME = r"(?!\.\.?(/|\Z))[^/\x00-\x1f\x7f-\x9f]{1,200}"
"""One component of a path: not `.` or `..`, and without slashes or control characters."""
_Path = Annotated[str, Meta(pattern=rf"\A(/{_NAME}){{1,64}}\Z", max_length=1_024)]
_Name = Annotated[str, Meta(pattern=rf"\A{_NAME}\Z")]
_SiteFile = Annotated[str, Meta(pattern=rf"\A{_NAME}(/{_NAME})?\Z")]
_Variable = Annotated[str, Meta(pattern=r"\A[A-Za-z_][A-Za-z0-9_]{0,99}\Z")]
_Value = Annotated[str, Meta(pattern=r"\A[^\x00]*\Z", max_length=32_768)]
DEFAULT_CHANNEL = "conda-forge"
CHANNEL = r"[a-z0-9][a-z0-9_-]{0,63}"
CHANNEL_REMEDY = "the seller's owner can add a channel to `conda_channels` in [sharing]"
_ARCHIVE = (
    rf"\A({CHANNEL}/)?(noarch|linux-[a-z0-9]{{1,9}})"
    r"/[a-z0-9_][A-Za-z0-9_.+!-]{1,200}\.(conda|tar\.bz2)\Z"
)


class CondaPackage(Struct, frozen=True, array_like=True):
    """A conda package. `path` is `CHANNEL/SUBDIR/ARCHIVE`, or `SUBDIR/ARCHIVE` at conda-forge."""

    path: Annotated[str, Meta(pattern=_ARCHIVE)]
    sha256: Annotated[str, Meta(pattern=r"\A[0-9a-f]{64}\Z")]

    @property
    def channel(self) -> str:
        return self.path.partition("/")[0] if self.path.count("/") == 2 else DEFAULT_CHANNEL

    @property
    def subdir(self) -> str:
        return self.path.split("/")[-2]

    @property
    def archive(self) -> str:
        return self.path.rpartition("/")[2]

    @property
    def name(self) -> str:
        return self.archive.rsplit("-", 2)[0]

    @property
    def version(self) -> str:
        return self.archive.rsplit("-", 2)[1]


class Description(Struct, omit_defaults=True):
    """An environment, as plain data. It cannot name an index, a URL or an installer's option."""

    machine: Annotated[str, Meta(pattern=r"\A[a-z0-9_]{1,16}\Z")]
    prefix: _Path
    lock: str = ""
    """The encoded lock of the wheels; empty if the environment has no Python."""
    patch: int = 0
    """The last number of the version of the buyer's Python."""
    conda: Annotated[list[CondaPackage], Meta(max_length=PACKAGES_MAX)] = []
    files: Annotated[dict[_SiteFile, str], Meta(max_length=1_024)] = {}
    """The path files and metadata of editable packages, by their paths in site-packages."""
    scripts: Annotated[dict[_Name, str], Meta(max_length=1_024)] = {}
    """The scripts of editable packages."""
    programs: list[str] = []
    """The names of the programs that the environment will have."""
    aliases: Annotated[list[_Path], Meta(max_length=8)] = []
    """Further folders in which the buyer has those programs, such as ~/.local/bin."""
    variables: Annotated[dict[_Variable, _Value], Meta(max_length=256)] = {}
    is_optional: bool = False
    """Whether the command may run without it: nobody activated it, and it may well be unused."""
    interpreter: Annotated[str, Meta(pattern=rf"\A(/{_NAME}){{0,64}}\Z", max_length=1_024)] = ""
    """The Python to use, if the command runs in the buyer's system."""
    sees_system_packages: bool = False
    """Whether the packages in that system count, too."""
    preferred: Annotated[list[str], Meta(max_length=PACKAGES_MAX)] = []
    """The packages whose files win where two wheels have the same path."""
    glibc: tuple[int, int] = GLIBC_MIN
    """The version for which the wheels were chosen."""

    def read_lock(self) -> Lock | None:
        """The lock, with its packages in the order of their precedence."""
        if not self.lock:
            return None
        lock = decode_lock(self.lock.encode())
        preferred = set(self.preferred)
        packages = sorted(lock.packages, key=lambda package: package.name not in preferred)
        return lock._replace(packages=tuple(packages))

    def encode(self) -> bytes:
        return msgspec.json.encode(self, order="deterministic")


def decode_description(data: bytes) -> Description:
    """Decode an untrusted description. Raises Error."""
    if len(data) > DESCRIPTION_BYTES_MAX:
        raise _make_error(f"expected at most {DESCRIPTION_BYTES_MAX} bytes, got {len(data)}")
    try:
        description = msgspec.json.decode(data, type=Description)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise _make_error(f"{error!s:.300}") from None
    lock = description.read_lock()
    if lock is None and not description.conda:
        raise _make_error("expected wheels or conda packages, got neither")
    if lock is not None and lock.machine != description.machine:
        raise _make_error(f"expected wheels for {description.machine}, got ones for {lock.machine}")
    return description


def decode_variables(data: bytes) -> dict[str, str]:
    """Decode the variables that an untrusted activation script has set. Raises Error."""
    try:
        return msgspec.json.decode(data, type=dict[_Variable, _Value])
    except (msgspec.DecodeError, UnicodeError) as error:
        raise _make_error(f"{error!s:.300}") from None


def describe_left_out(left_out: dict[str, str]) -> str:
    """A one-line warning about the packages that are left out, given the reason for each."""
    parts = []
    for reason in sorted(set(left_out.values())):
        names = sorted(name for name in left_out if left_out[name] == reason)
        names.sort(key=lambda name: "+" not in name)  # special builds, such as torch's, come first
        more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
        parts.append(f"{', '.join(names[:_NAMES_SHOWN])}{more} ({reason})")
    return f"left out of the environment: {'; '.join(parts)}"


def _make_error(detail: str) -> Error:
    detail = f"the environment's description is invalid: {detail}"
    return Error("invalid-environment", detail, remedy="use a smaller or a new environment")
