"""Unpacks single wheels, which runs none of their code, and links them into environments."""

import hashlib
import os
import shutil
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

from econode.agents.calling import RunFailed
from econode.machine import package_index
from econode.machine.environments import Package, list_torch_options
from econode.machine.platforms import Glibc
from node.sandbox.packages import anonymous_index
from node.sandbox.packages.anonymous_index import REMEDY
from node.sandbox.packages.uv_process import ToolFailed

_ANY_PATCH = 99
"""The patch version of Python that uv is told to assume.

A lock was resolved for the buyer's patch version, which may be later than this machine's. Wheels
fit all patch versions, so this one is chosen to meet every lower bound.
"""
_Install = Callable[[list[str]], Awaitable[None]]
RunTool = Callable[[list[str], dict[str, str], Path], Awaitable[None]]


class MissingWheel(RunFailed):
    """The indexes have answered, and have no such wheel. `summary` says so in a few words."""

    summary = "not in the seller's index"


class MissingPublicWheel(MissingWheel):
    """A wheel is missing, and an index that needs credentials could not be asked."""

    summary = f"not in the seller's public indexes; for its private one, {REMEDY}"


class PrivateMirror(RunFailed):
    """The default index needs credentials, which this buyer may not use."""

    def __init__(self) -> None:
        super().__init__("unreachable", f"its package index needs credentials; {REMEDY}")


def name_in_cache(content: bytes, with_credentials: bool) -> str:
    """The name of a cached folder. Folders that were filled without credentials have own names.

    The plain digest is for the others, since releases up to 0.4.0 always used credentials.
    """
    return hashlib.sha256(content if with_credentials else b"anonymous " + content).hexdigest()


def compute_cache_key(package: Package, python: str, with_credentials: bool) -> str:
    """The name in the cache of a package's wheel for a minor version of Python."""
    return name_in_cache(ascii((*package, python)).encode(), with_credentials)


def _is_missing(failure: RunFailed) -> bool:
    return "No solution found" in failure.detail


def needs_login(failure: RunFailed) -> bool:
    return "401 Unauthorized" in failure.detail


def make_command(
    verb: str,
    python: str,
    glibc: Glibc,
    with_credentials: bool,
    staging: Path,
    executable: str = sys.executable,
) -> tuple[list[str], dict[str, str]]:
    """`uv pip VERB` for a buyer's wheels, and its variables. Its cache is in `staging`."""
    command, environment = package_index.make_command(
        verb, f"{python}.{_ANY_PATCH}", executable=executable, glibc=glibc
    )
    if not with_credentials:
        environment = anonymous_index.make_environment(environment, staging / "home")
    return [*command, "--no-deps", f"--cache-dir={staging}/cache"], environment


async def unpack(
    run: RunTool,
    python: str,
    executable: str,
    package: Package,
    with_credentials: bool,
    glibc: Glibc,
    target: Path,
) -> None:
    """Download a wheel, check its hash, and unpack it into `target`. Raises RunFailed and Error."""
    staging = target.parent.parent
    hashes = " ".join(f"--hash=sha256:{digest}" for digest in package.hashes)
    (staging / "lock.txt").write_text(f"{package.name}=={package.version} {hashes}")
    command, environment = make_command(
        "install", python, glibc, with_credentials, staging, executable
    )
    command += ["--require-hashes", "--no-compile-bytecode", "--link-mode=hardlink"]
    command += [f"--target={target}", "-r", f"{staging}/lock.txt"]
    command.append("--reinstall")  # an earlier attempt may have left a part of the wheel

    async def install(options: list[str]) -> None:
        further = [option for option in options if option not in command]
        await run([*command, *further], environment, target)

    ask = _ask_as_owner if with_credentials else _ask_anonymously
    try:
        await ask(install, [])
    except MissingWheel:
        options = list_torch_options(package.name, package.version)
        if not options:
            raise
        await ask(install, options)


async def _ask_as_owner(install: _Install, options: list[str]) -> None:
    try:
        await install(options)
    except ToolFailed as failure:
        if _is_missing(failure):
            raise MissingWheel("unreachable", failure.detail) from None
        raise


async def _ask_anonymously(install: _Install, options: list[str]) -> None:
    """Ask one source at a time: given all, uv would give up at the first that demands a login."""
    private = []
    failures = []
    for source in anonymous_index.list_sources():
        if anonymous_index.has_credentials(source.url):
            private.append(source)
            continue
        try:
            await install([*source.list_options(), *options])
            return
        except ToolFailed as failure:
            if needs_login(failure):
                private.append(source)
            else:
                failures.append(failure)
    if any(source.is_default for source in private):
        raise PrivateMirror
    # Neither of these two proves that credentials would help.
    is_forbidden = any("403 Forbidden" in failure.detail for failure in failures)
    may_need_grant = bool(private) or is_forbidden or "SSL_CLIENT_CERT" in os.environ
    errors = [failure for failure in failures if not _is_missing(failure)]
    detail = (errors or failures)[-1].detail if failures else "it has no public index"
    if may_need_grant:
        detail = f"its private index was not used ({REMEDY}): {detail}"
    if errors:
        raise RunFailed("unreachable", detail)
    raise (MissingPublicWheel if may_need_grant else MissingWheel)("unreachable", detail)


def link_tree(source: Path, target: Path) -> None:
    """Hard-link all files below `source` into `target`, except those that it has. Blocks.

    Existing files are never written, since other environments share them.
    """
    pending = [(str(source), str(target))]
    while pending:
        source_dir, target_dir = pending.pop()
        os.makedirs(target_dir, exist_ok=True)
        os.chmod(target_dir, 0o755)
        present = set(os.listdir(target_dir))
        for entry in list(os.scandir(source_dir)):
            if entry.is_dir(follow_symlinks=False):
                pending.append((entry.path, f"{target_dir}/{entry.name}"))
            elif entry.is_file(follow_symlinks=False) and entry.name not in present:
                _link(entry.path, f"{target_dir}/{entry.name}")


def _link(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except FileExistsError:
        return
    except OSError:  # the file system has no hard links
        shutil.copy2(source, target)
