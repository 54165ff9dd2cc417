"""Unpacks single wheels, which runs none of their code, and links them into environments."""

import hashlib
import os
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path

from econode.machine import package_index
from econode.machine.environments import Package, list_torch_options
from econode.selling.calling import RunFailed

_ANY_PATCH = 99
"""The patch version of Python that uv is told to assume.

A lock was resolved for the buyer's patch version, which may be later than this machine's. Wheels
fit all patch versions, so this one is chosen to meet every lower bound.
"""
RunTool = Callable[[list[str], dict[str, str], Path], Awaitable[None]]


def compute_cache_key(package: Package, python: str) -> str:
    """The name in the cache of a package's wheel for a minor version of Python."""
    return hashlib.sha256(ascii((*package, python)).encode()).hexdigest()


def is_missing(failure: RunFailed) -> bool:
    """Whether `unpack` failed because the index answered, and has no such wheel."""
    return "No solution found" in str(failure)


async def unpack(
    run: RunTool, python: str, executable: str, package: Package, target: Path
) -> None:
    """Download a wheel, check its hash, and unpack it into `target`."""
    staging = target.parent.parent
    hashes = " ".join(f"--hash=sha256:{digest}" for digest in package.hashes)
    (staging / "lock.txt").write_text(f"{package.name}=={package.version} {hashes}")
    command, environment = package_index.make_command(
        "install", f"{python}.{_ANY_PATCH}", executable=executable
    )
    command += ["--require-hashes", "--no-deps", "--no-compile-bytecode"]
    command += ["--link-mode=hardlink", f"--cache-dir={staging}/cache"]
    command += [f"--target={target}", "-r", f"{staging}/lock.txt"]
    try:
        await run(command, environment, target)
    except RunFailed as failure:
        options = list_torch_options(package.name, package.version)
        if not options or not is_missing(failure):
            raise
        await run([*command, *options], environment, target)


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
