"""Packs the packages in the environments of tox and nox into wheels.

Those environments name this machine's interpreter, and the tools rebuild them at will. From the
wheels, pip and uv can do that without a network, and they install the project's present code.

A cloned repository may bring its own `.tox`, so nothing in it is run, and no path may leave it.
"""

import csv
import glob
import hashlib
import io
import os
import re
import shutil
import subprocess
import tempfile
import time
import tomllib
import zipfile
from base64 import urlsafe_b64encode
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from econode.errors import Error
from econode.machine import package_index
from econode.machine.cache_folder import find_cache
from econode.machine.platforms import read_glibc
from econode.plain_text import decode
from econode.project.filtering import Omission, judge_name
from econode.project.ignoring import IGNORE_FILE

_INSTALLERS_FILES = ("RECORD", "INSTALLER", "REQUESTED", "uv_cache.json", "uv_build.json")
_TAG = re.compile(r"(?m)^Tag: *(\w+)-(\w+)-([\w.]+)\s*$")
_STEM = re.compile(r"([\w.]+)-([\w.!+]+)")
_REQUIREMENT = re.compile(r"([A-Za-z0-9][\w.-]*)[^@/\\\n]*")
"""Matches a requirement that names no URL, file or option."""
_DEFAULT_BACKEND = ("setuptools", "wheel")
_NEED_EDITABLES = {"hatchling", "pdm-backend"}
"""These backends ask for `editables` only during an editable installation."""
_PYTHON_SCRIPT = re.compile(rb"\A#!(/bin/sh\n'''exec' .*\n' '''|.*python.*)\n")
_UNUSED_SECONDS_MAX = 7 * 86_400
_DOWNLOAD_SECONDS_MAX = 300


class Installed(NamedTuple):
    """A package with its `.dist-info` at `info`, in the environment at `prefix`."""

    prefix: Path
    info: Path

    @property
    def name(self) -> str:
        return _normalize(self.info.stem.partition("-")[0])

    def name_wheel(self) -> str:
        """The name of its wheel; empty if it has none, or came from a path or URL."""
        if (self.info / "direct_url.json").exists() or not _STEM.fullmatch(self.info.stem):
            return ""
        with suppress(OSError, ValueError):
            if tags := _TAG.findall((self.info / "WHEEL").read_text()):
                parts = (".".join(sorted(set(part))) for part in zip(*tags, strict=True))
                return f"{self.info.stem}-{'-'.join(parts)}.whl"
        return ""

    def list_files(self) -> dict[str, Path]:
        """The location of each file, by its path in the wheel."""
        files = {}
        site = self.info.parent
        generated = self._list_entry_points()
        for row in filter(None, self._read_record()):
            location = Path(os.path.realpath(site / row[0]))
            if not (location.is_relative_to(self.prefix) and _may_go(location)):
                continue
            if location.is_relative_to(site):
                if location.parent != self.info or location.name not in _INSTALLERS_FILES:
                    files[str(location.relative_to(site))] = location
            elif location.parent != self.prefix / "bin":
                files[f"{self.info.stem}.data/data/{location.relative_to(self.prefix)}"] = location
            elif location.name not in generated:
                files[f"{self.info.stem}.data/scripts/{location.name}"] = location
        return files

    def _read_record(self) -> list[list[str]]:
        with suppress(OSError, ValueError, csv.Error):
            text = (self.info / "RECORD").read_text(encoding="utf-8")
            return list(csv.reader(text.replace("\0", "").splitlines()))
        return []

    def _list_entry_points(self) -> set[str]:
        with suppress(OSError, ValueError):
            text = (self.info / "entry_points.txt").read_text(encoding="utf-8")
            sections = re.findall(r"(?ms)^\[(?:console|gui)_scripts\]$(.*?)(?=^\[|\Z)", text)
            return set(re.findall(r"(?m)^\s*([^\s=]+)\s*=", "".join(sections)))
        return set()


def _normalize(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def _may_go(location: Path) -> bool:
    name = os.fsencode(location.name)
    is_credential = name.startswith(b".") and judge_name(name) is Omission.SECRET
    return location.is_file() and location.parent.name != "__pycache__" and not is_credential


def list_installed(folder: bytes) -> dict[str, Installed]:
    """The packages of the environments in a `.tox` or `.nox`, by the names of their wheels."""
    typed = Path(os.fsdecode(folder))
    top = typed.parent.resolve() / typed.name
    pattern = "*/lib/*/site-packages/*.dist-info"
    found = sorted(glob.glob(pattern, root_dir=top, include_hidden=True))
    packages = (Installed(top / path.partition("/")[0], top / path) for path in found)
    return _index(x for x in packages if os.path.realpath(x.info) == str(x.info))


def _index(packages: Iterable[Installed]) -> dict[str, Installed]:
    return {name: package for package in packages if (name := package.name_wheel())}


def make_wheels(folder: bytes) -> dict[str, Path]:
    """The wheels for a `.tox` or `.nox`, and for building its project. Raises Error or OSError."""
    cache = find_cache().absolute() / "wheels"
    cache.mkdir(parents=True, exist_ok=True)
    packages = list_installed(folder)
    needs = _list_build_needs(Path(os.fsdecode(folder)).parent, folder.endswith(b".nox"))
    for python, names in sorted(_group_by_python(packages.values()).items()):
        if lacking := [text for name, text in needs.items() if name not in names]:
            packages = _download(lacking, python, cache, folder) | packages
    wheels = {name: _get_wheel(package, cache) for name, package in packages.items()}
    _remove_unused(cache)
    return wheels


def _group_by_python(packages: Iterable[Installed]) -> dict[str, set[str]]:
    names: dict[str, set[str]] = {}
    for package in packages:
        if found := re.fullmatch(r"python(3\.\d+)t?", package.info.parts[-3]):
            names.setdefault(found[1], set()).add(package.name)
    return names


def _list_build_needs(project: Path, may_be_editable: bool) -> dict[str, str]:
    """The requirements for building a project, by name. pip keeps none of them after a build."""
    texts: tuple[str, ...] = _DEFAULT_BACKEND if (project / "setup.py").is_file() else ()
    with suppress(OSError, ValueError, TypeError, KeyError, RecursionError):  # pip names the flaw
        settings = tomllib.loads(decode((project / "pyproject.toml").read_bytes()))
        texts = _DEFAULT_BACKEND if "project" in settings else texts
        texts = tuple(map(str, settings["build-system"]["requires"]))
    needs = {_normalize(x[1]): x[0] for x in map(_REQUIREMENT.fullmatch, texts) if x}
    if may_be_editable and not _NEED_EDITABLES.isdisjoint(needs):
        needs.setdefault("editables", "editables")
    return needs


def _download(needs: list[str], python: str, cache: Path, folder: bytes) -> dict[str, Installed]:
    """Unpack these packages and their dependencies from the user's index, unless that is done."""
    target = cache.resolve() / hashlib.sha256(ascii((needs, python)).encode()).hexdigest()
    if not target.is_dir():
        command, variables = package_index.make_command("install", python, glibc=read_glibc())
        with tempfile.TemporaryDirectory(dir=cache) as partial:
            command += ["--link-mode=copy", f"--target={partial}/site", "--", *needs]
            if failure := _run_uv(command, variables):
                name = os.fsdecode(os.path.basename(folder))
                raise Error(
                    "cannot-lock",
                    f"the packages that build your project cannot be downloaded here: {failure}",
                    remedy=f"install them in an environment of {name}, or name {name} in"
                    f" {IGNORE_FILE} to send none of its packages",
                )
            os.makedirs(f"{partial}/site", exist_ok=True)  # markers may exclude all of them
            if os.path.isdir(f"{partial}/site/bin"):
                os.rename(f"{partial}/site/bin", f"{partial}/bin")
            _publish_folder(partial, target)
    os.utime(target)
    return _index(_Unpacked(target, info) for info in target.glob("site/*.dist-info"))


class _Unpacked(Installed):
    """A package from `uv pip install --target`, whose scripts have moved beside its folder."""

    def _read_record(self) -> list[list[str]]:
        return [[re.sub("^bin/", "../bin/", row[0])] for row in super()._read_record() if row]


def _publish_folder(partial: str, target: Path) -> None:
    try:
        os.rename(partial, target)
    except OSError:
        if not target.is_dir():  # else another command was quicker
            raise


def _run_uv(command: list[str], variables: Mapping[str, str]) -> str:
    """Returns the cause of a failure."""
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            cwd=package_index.UV_WORKING_FOLDER,
            env=variables,
            timeout=_DOWNLOAD_SECONDS_MAX,
        )
    except subprocess.TimeoutExpired:
        return f"uv did not finish in {_DOWNLOAD_SECONDS_MAX} s"
    message = " ".join(done.stderr.decode(errors="replace").split())[:600]
    return (message or f"uv's exit code is {done.returncode}") if done.returncode else ""


def _get_wheel(package: Installed, cache: Path) -> Path:
    """The cached wheel of a package's present files."""
    files = package.list_files()
    statuses = ((name, location.stat()) for name, location in files.items())
    stamps = [(name, x.st_ino, x.st_size, x.st_mtime_ns) for name, x in statuses]
    # The folder's time says when it was last used. The wheel's must stay, or it is hashed again.
    folder = cache / hashlib.sha256(ascii((package.info, stamps)).encode()).hexdigest()
    if not (folder / "wheel").is_file():
        with tempfile.TemporaryDirectory(dir=cache) as partial:
            _write_wheel(Path(partial, "wheel"), package.info.name, files)
            _publish_folder(partial, folder)
    os.utime(folder)
    return folder / "wheel"


def _write_wheel(path: Path, info: str, files: Mapping[str, Path]) -> None:
    """Uncompressed and undated, so that equal packages give chunks that a seller already has."""
    rows = [(f"{info}/RECORD", "", "")]
    with zipfile.ZipFile(path, "w") as wheel:
        for name, location in sorted(files.items()):
            member = zipfile.ZipInfo(name)
            member.external_attr = (0o100755 if location.stat().st_mode & 0o100 else 0o100644) << 16
            member.file_size = location.stat().st_size  # decides whether it needs ZIP64
            digest = hashlib.sha256()
            with wheel.open(member, "w") as output:
                for block in _read_blocks(location, is_script=".data/scripts/" in name):
                    output.write(block)
                    digest.update(block)
            text = urlsafe_b64encode(digest.digest()).decode().rstrip("=")
            rows.append((name, f"sha256={text}", str(member.file_size)))
        record = io.StringIO()
        csv.writer(record).writerows(rows)
        wheel.writestr(zipfile.ZipInfo(f"{info}/RECORD"), record.getvalue())


def _read_blocks(location: Path, is_script: bool) -> Iterator[bytes]:
    with location.open("rb") as file:
        if is_script:  # an installer writes its environment's interpreter into this line
            yield _PYTHON_SCRIPT.sub(b"#!python\n", file.read(1 << 20))
        while block := file.read(1 << 20):
            yield block


def _remove_unused(cache: Path) -> None:
    for folder in cache.iterdir():
        with suppress(FileNotFoundError):  # another command removes it
            if folder.stat().st_mtime < time.time() - _UNUSED_SECONDS_MAX:
                shutil.rmtree(folder)
