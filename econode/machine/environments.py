"""Locks the packages that a function needs, so that every seller installs the same wheels.

A lock is data: names, versions and SHA-256 hashes, as canonical JSON. It cannot name an index, a
URL, a path or an option. The module needs only the standard library when it is imported.

A seller runs a buyer's Python function by the capability (kind of task) `native`, in an environment
that it builds from the lock.
"""

import hashlib
import json
import os
import re
import subprocess
import tempfile
import time
import tomllib
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

from econode.errors import Error
from econode.machine import package_index
from econode.machine.cache_folder import find_cache
from econode.machine.syncing import write_atomic
from econode.plain_text import to_utf8

CAPABILITY_NUMBER = 3
"""The last part of the version of the capability `native`. Raise it with each change of the
settings in `numeric_profile.py`, or of the formats of input and result.
"""
LOCK_BYTES_MAX = 1 << 20
PACKAGES_MAX = 1_024
CACHED_SECONDS_MAX = 86_400
"""How long a lock is cached. Until then the same requirements get the same lock, without a query to
the package index."""
_LOCKING_SECONDS_MAX = 900
_FORMAT = "econode/lock/1"
_NAME = re.compile(r"[a-z0-9]{1,100}(-[a-z0-9]{1,100}){0,20}")
_VERSION = re.compile(
    r"(?=.{1,100}$)([0-9]+!)?[0-9]+(\.[0-9]+)*((a|b|rc)[0-9]+)?(\.post[0-9]+)?(\.dev[0-9]+)?"
    r"(\+[a-z0-9]+(\.[a-z0-9]+)*)?"
)
"""A normalised version (PEP 440), such as `2.1.0rc1+cpu`."""
_HASH = re.compile(r"[0-9a-f]{64}")
_PYTHON = re.compile(r"3\.[0-9]{1,2}")
_MACHINE = re.compile(r"[a-z0-9_]{1,16}")
_HASH_OPTION = re.compile(r"\s+--hash[= ]\s*sha256:([0-9a-f]{64})(?!\S)")
_INCLUDE = re.compile(r"(?:-r\s*|--requirement[=\s]\s*)(.+)")
_ARCHIVES = (".whl", ".zip", ".tar", ".gz", ".tgz", ".bz2", ".xz", ".egg", ".txt", ".toml")
_SCRIPT_HEADER = re.compile(r"(?m)^# /// script$\s(?P<content>(^#(| .*)$\s)+?)^# ///$")
"""A script's comment block from `# /// script` to `# ///` (PEP 723)."""
_NAME_PACKAGE_REMEDY = "name a package of the index that has wheels, such as pandas or pandas>=3"
_TORCH_BUILD = re.compile(r"torch(?:vision|audio)? [^+]+\+(cpu|xpu|cu[0-9]+|rocm[0-9.]+)")
_NO_CONNECTION = re.compile(r"error sending request for url \((\S+)\).* cause: (.*)")
"""Captures the address, and the last of uv's chain of causes."""
_NO_WHEEL = re.compile(
    r"Wheels are required for `([\w.-]+)`|([\w.-]+) was not found in the (?:package|provided)"
    r"|there is no version of ([\w.-]+)==|there are no versions of ([\w.-]+)"
)


def format_capability_version(python: str, machine: str) -> str:
    """Return the version string of the capability `native` for a minor version of Python and a
    processor architecture, such as `3.12-x86_64-3`."""
    return f"{python}-{machine}-{CAPABILITY_NUMBER}"


CAPABILITY_VERSION = format_capability_version(package_index.PYTHON, package_index.MACHINE)


class NoWheel(Error):
    """The index has no wheel of a needed `package`."""

    package = ""


class Package(NamedTuple):
    """A locked package. `hashes` are those of its wheels for the lock's platform, in hex."""

    name: str
    version: str
    hashes: tuple[str, ...]


class Lock(NamedTuple):
    """The packages of an environment, for Python's minor version and a processor architecture."""

    python: str
    machine: str
    packages: tuple[Package, ...]

    def encode(self) -> bytes:
        """Return the lock's bytes, in which packages and hashes are sorted."""
        packages = sorted(
            (name, version, sorted({*hashes})) for name, version, hashes in self.packages
        )
        fields = [_FORMAT, self.python, self.machine, packages]
        return json.dumps(fields, separators=(",", ":")).encode()


def decode_lock(data: bytes) -> Lock:
    """Decode an untrusted lock. Raises Error unless the bytes are just as `Lock.encode` writes."""
    if len(data) > LOCK_BYTES_MAX:
        raise _make_lock_error(f"expected at most {LOCK_BYTES_MAX} bytes, got {len(data)}")
    try:
        _, python, machine, entries = json.loads(data.decode("ascii"))
        packages = tuple(
            Package(
                _expect(_NAME, name, "a package's name"),
                _expect(_VERSION, version, f"a version of {name}"),
                tuple(_expect(_HASH, digest, f"a SHA-256 hash of {name}") for digest in hashes),
            )
            for name, version, hashes in entries
        )
    except (ValueError, TypeError, RecursionError):
        raise _make_lock_error(f"expected the format {_FORMAT}, got {data[:40]!r}") from None
    python = _expect(_PYTHON, python, "a version of Python")
    lock = Lock(python, _expect(_MACHINE, machine, "an architecture"), packages)
    hashed_names = {package.name for package in packages if package.hashes}
    if len(hashed_names) != len(packages) or len(packages) > PACKAGES_MAX:
        raise _make_lock_error(
            f"expected up to {PACKAGES_MAX} different packages, each with a hash"
        )
    if lock.encode() != data:
        raise _make_lock_error(f"expected the format {_FORMAT}, sorted and without spaces")
    return lock


def _expect(pattern: re.Pattern[str], value: object, description: str) -> str:
    if not isinstance(value, str) or not pattern.fullmatch(value):
        raise _make_lock_error(f"expected {description}, got {value!r:.100}")
    return value


def _make_lock_error(detail: str) -> Error:
    remedy = "make it with econode.machine.environments.make_lock"
    return Error("invalid-lock", f"the environment's lock is invalid: {detail}", remedy=remedy)


def make_lock(
    requirements: Sequence[str],
    prefer: Mapping[str, str] = {},
    without: Collection[str] = (),
    machine: str = package_index.MACHINE,
) -> bytes:
    """Resolve requirements to a lock for this Python's full version, on Linux on `machine`.

    cloudpickle is always included. A requirement may end with `--hash=sha256:...`, which the lock
    then obeys. The versions in `prefer` are taken where the requirements allow them and the index
    has their wheels. If the index lacks a preferred local build such as 2.0+cpu, the plain release
    2.0 is preferred instead. The packages named in `without` are left out, whatever needs them.
    Raises NoWheel, or another Error.
    """
    if isinstance(requirements, str):
        detail = f"expected a list of requirements, got the text {requirements!r}"
        raise Error("invalid-requirement", detail, remedy=f"write [{requirements!r}]")
    wanted = sorted(
        {
            _parse_requirement(requirement, "packages")
            for requirement in (*requirements, "cloudpickle")
        }
    )
    pairs = ((normalize(name), version) for name, version in prefer.items())
    pins = sorted(f"{name}=={version}" for name, version in pairs if is_pin(name, version))
    command, environment = package_index.make_command("compile", machine=machine)
    uv_settings = sorted(
        (key, value) for key, value in environment.items() if key.startswith("UV_")
    )
    request = json.dumps([wanted, pins, command[1:], uv_settings, sorted(without)]).encode()
    path = find_cache() / "locks" / hashlib.sha256(request).hexdigest()
    with suppress(OSError, Error):  # absent or damaged
        if path.is_absolute() and _is_fresh(path):
            return decode_lock(path.read_bytes()).encode()
    lines = [text for _, text, _ in wanted]
    entries = _resolve(command, environment, lines, pins, without, machine)
    if (releases := _drop_missing_builds(pins, entries)) != pins:
        entries = _resolve(command, environment, lines, releases, without, machine)
    packages = tuple(_make_package(entry, wanted) for entry in entries)
    data = Lock(package_index.PYTHON, machine, packages).encode()
    decode_lock(data)  # raises if sellers would refuse the lock
    if path.is_absolute():
        with suppress(OSError):  # without a cache the next request asks the index again
            _write_cache(path, data)
    return data


def _drop_missing_builds(pins: list[str], entries: list[dict[str, Any]]) -> list[str]:
    """If uv did not use a preferred local build such as 2.0+cpu, return the preferred versions
    (`pins`) with the `+` suffix removed from all that it did not use."""
    locked = {entry["name"]: f"{entry['name']}=={entry.get('version')}" for entry in entries}
    if all(locked.get(pin.partition("=")[0], pin) == pin for pin in pins if "+" in pin):
        return pins
    return [pin if pin in locked.values() else pin.partition("+")[0] for pin in pins]


def _is_fresh(path: Path) -> bool:
    return abs(time.time() - path.stat().st_mtime) < CACHED_SECONDS_MAX


def _write_cache(path: Path, data: bytes) -> None:
    find_cache().mkdir(mode=0o700, parents=True, exist_ok=True)
    path.parent.mkdir(mode=0o700, exist_ok=True)
    write_atomic(path, data, mode=0o600, syncs=False, is_shared=True)
    for other in path.parent.iterdir():
        if not _is_fresh(other):
            other.unlink()


def _resolve(
    command: list[str],
    environment: dict[str, str],
    lines: list[str],
    pins: list[str],
    without: Collection[str],
    machine: str,
) -> list[dict[str, Any]]:
    """Run uv, and return the packages of the resulting `pylock.toml`.

    uv runs twice. The first run writes the requirements format, because uv reads preferred versions
    only from an existing output file of that format. The second run writes `pylock.toml`, the only
    format in which uv lists just the wheels for one platform.
    """

    def run(given: str, *options: str) -> str:
        return run_compile([*command, *options], environment, given, machine)

    with tempfile.TemporaryDirectory(prefix="econode-lock-") as folder:
        Path(folder, "pins.txt").write_text("\n".join(pins))
        Path(folder, "without.txt").write_text("\n".join(without))
        left_out = [f"--excludes={folder}/without.txt"] if without else []
        resolved = run("\n".join(lines), *left_out, "-o", f"{folder}/pins.txt")
        text = run(resolved, "--no-deps", "--generate-hashes", "-o", f"{folder}/pylock.toml")
        return _read_entries(text, folder)


def run_compile(
    command: list[str], environment: dict[str, str], requirements: str, machine: str
) -> str:
    """Run `uv pip compile` on `requirements`, and read the file that `command` names last."""
    try:
        process = subprocess.run(
            [*command, "-", "--no-header", "--no-annotate"],
            input=requirements.encode(),
            capture_output=True,
            cwd=package_index.UV_WORKING_FOLDER,
            env=environment,
            timeout=_LOCKING_SECONDS_MAX,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Error("cannot-lock", f"uv did not finish: {error}", remedy="try again") from None
    if process.returncode:
        message = " ".join(process.stderr.decode(errors="replace").split()).removeprefix("error: ")
        raise _explain_failure(message.removesuffix("."), machine)
    return Path(command[-1]).read_text()


def _read_entries(text: str, folder: str) -> list[dict[str, Any]]:
    entries: list[dict[str, Any]] = tomllib.loads(text).get("packages", [])
    for entry in entries:
        entry["wheels"] = [_read_hash(wheel, folder) for wheel in entry.get("wheels", ())]
    return entries


def list_torch_options(name: str, version: str) -> list[str]:
    """uv's option for PyTorch's own index, if the package is a build such as torch 2.0+cpu."""
    match = _TORCH_BUILD.fullmatch(f"{name} {version}")
    return [f"--torch-backend={match[1]}"] if match else []


def read_packages(text: str, folder: str) -> list[Package]:
    """The packages that have wheels, in the text of the `pylock.toml` in `folder`."""
    entries = _read_entries(text, folder)
    return [_make_package(entry, []) for entry in entries if any(entry["wheels"])]


def is_pin(name: str, version: str) -> bool:
    """Whether a lock can hold this name and version."""
    return bool(_NAME.fullmatch(name) and _VERSION.fullmatch(version))


def _explain_failure(message: str, machine: str) -> Error:
    """Turn uv's message into an error."""
    if match := _NO_CONNECTION.search(message):
        detail = f"this machine cannot reach the package index at {match[1]}: {match[2]}"
        remedy = "check its connection and its proxy, or name another index in PIP_INDEX_URL"
        return Error("cannot-lock", detail, remedy=remedy)
    platform = f"Python {package_index.FULL_PYTHON} on {machine}"
    detail = f"the packages cannot be locked for {platform}: {message}"
    remedy = (
        "check their names and versions, and that the index can be reached; a package that is"
        " published only as source must be pure Python, and installed here"
    )
    if not (match := _NO_WHEEL.search(message)):
        return Error("cannot-lock", detail, remedy=remedy)
    error = NoWheel("cannot-lock", detail, remedy=remedy)
    error.package = normalize(next(filter(None, match.groups())))
    return error


def _read_hash(wheel: dict[str, Any], folder: str) -> str:
    """A wheel's SHA-256. It is computed if the index is a folder, which states no hashes."""
    if digest := wheel.get("hashes", {}).get("sha256"):
        return str(digest)
    url = urlsplit(wheel.get("url", "file:"))
    if url.scheme != "file":
        return ""
    with Path(folder, wheel.get("path") or unquote(url.path)).open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _make_package(entry: dict[str, Any], wanted: list[tuple[str, str, tuple[str, ...]]]) -> Package:
    name = entry["name"]
    hashes = set(filter(None, entry["wheels"]))
    if required_hashes := {
        digest for other, _, listed in wanted if other == name for digest in listed
    }:
        hashes &= required_hashes
    if not hashes:
        expected = "one of the given hashes" if required_hashes else "a SHA-256 hash"
        detail = f"the index has no wheel of {name} {entry.get('version', '')} with {expected}"
        raise Error("cannot-lock", detail, remedy="choose another version, or correct the hashes")
    return Package(name, entry["version"], tuple(hashes))


def normalize(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def _parse_requirement(line: object, where: str) -> tuple[str, str, tuple[str, ...]]:
    """Returns a requirement's name, its text for uv, and its hashes. Raises Error."""
    from packaging.requirements import InvalidRequirement, Requirement

    def refuse(kind: str, remedy: str = _NAME_PACKAGE_REMEDY) -> Error:
        detail = f"expected a package's name and versions, got {kind}{line!r:.200}"
        return Error("invalid-requirement", detail, where, remedy)

    if not isinstance(line, str) or not (text := " ".join(line.split())).isprintable():
        raise refuse("")
    if text.startswith("-"):
        raise refuse("the option ", "remove it; each machine's uv or pip settings name its index")
    bare = _HASH_OPTION.sub("", text)
    if re.search(r"[/\\@]|^[.~]", bare.partition(";")[0]):
        raise refuse("the URL or path ")
    try:
        requirement = Requirement(bare)
    except InvalidRequirement:
        raise refuse("") from None
    if requirement.name.lower().endswith(_ARCHIVES) and not requirement.specifier:
        raise refuse("the file ")
    requirement.name = normalize(requirement.name)
    return requirement.name, str(requirement), tuple(sorted(_HASH_OPTION.findall(text)))


def read_requirements(path: str | os.PathLike[str]) -> list[str]:
    """Read a requirements file, with the files that it includes by `-r`, for `make_lock`. A
    requirement keeps its `--hash` options. Raises Error, which names the file and the line."""
    return list(dict.fromkeys(_read_file(Path(path), set())))


def _read_file(path: Path, seen: set[str]) -> Iterator[str]:
    try:
        lines = to_utf8(path.read_bytes()).decode(errors="replace").splitlines()
    except (OSError, ValueError) as error:
        detail = f"the requirements file cannot be read: {getattr(error, 'strerror', error)}"
        raise Error("invalid-requirement", detail, str(path), "check its path") from None
    if os.path.realpath(path) in seen:
        return
    seen.add(os.path.realpath(path))
    continued = ""
    first_line = 0
    for number, line in enumerate([*lines, ""], 1):
        if not continued:
            first_line = number
        text = continued + re.sub(r"(^|\s)#.*", "", line).rstrip()
        if text.endswith("\\"):
            continued = text[:-1]
            continue
        continued = ""
        text = " ".join(text.split())
        if not text:
            continue
        if (included := _INCLUDE.fullmatch(text)) and "://" not in text:
            yield from _read_file(path.parent / included[1].strip("\"'"), seen)
        else:
            _parse_requirement(text, f"{path}, line {first_line}")
            yield text


def read_script_header(source: str) -> list[str]:
    """Return the dependencies in a script's `# /// script` block (PEP 723); none without one.
    Raises Error, also if the block demands another Python than this one."""
    from packaging.specifiers import SpecifierSet

    def refuse(detail: str, remedy: str = 'write it as # dependencies = ["pandas"]') -> Error:
        return Error("invalid-requirement", detail, "the script's `# /// script` block", remedy)

    source = "\n".join(line.rstrip() for line in source.removeprefix("\ufeff").splitlines())
    blocks = [match["content"] for match in _SCRIPT_HEADER.finditer(source)]
    if not blocks and not re.search(r"(?m)^# /// script$(?!\n# ///$)", source):
        return []
    if len(blocks) != 1:
        remedy = "keep one, with only comment lines up to its last line, `# ///`"
        raise refuse(f"expected one closed block, got {len(blocks)}", remedy)
    try:
        header = tomllib.loads("\n".join(line[2:] for line in blocks[0].split("\n")))
        pythons = SpecifierSet(str(header.get("requires-python", "")))
    except (ValueError, RecursionError) as error:
        raise refuse(f"the block is invalid: {error}") from None
    patch_releases = (f"{package_index.PYTHON}.{patch}" for patch in range(40))
    if not any(release in pythons for release in patch_releases):
        detail = f"the script requires Python {pythons}, and this is {package_index.PYTHON}"
        raise refuse(detail, "run Econode with such a Python, or change requires-python")
    dependencies = header.get("dependencies", [])
    if not isinstance(dependencies, list):
        raise refuse(f"expected a list as dependencies, got {dependencies!r:.200}")
    for dependency in dependencies:
        _parse_requirement(dependency, "the script's dependencies")
    return dependencies
