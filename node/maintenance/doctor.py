"""Implements `econode doctor`, which checks a node and its data directory for problems and suggests
fixes.

Each check yields findings: `ok`, `warn` (works, but look at it) or `fail` (does not work, or will
soon not). A check that cannot be made is a finding itself. Nothing is changed.
"""

import os
import re
import shutil
import sqlite3
import stat
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from importlib import metadata
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal

import msgspec

from identity.errors import EconodeError
from node.home import key_copy
from node.home.addresses import check_address
from node.home.config import Config
from node.home.config_file import list_missing, load_config
from node.home.folder import Home
from node.ledger import migrations
from node.ledger.migrations import Schema, connect_readonly, read_version
from node.ledger.recovery.record import read_record
from node.machine.disk_words import explain, is_read_only
from node.machine.installation import describe_install, find_shared, list_incompatible_extras
from node.native import promise as native
from node.problem import Problem
from node.text.shell import quote

Level = Literal["ok", "warn", "fail"]
DISK_FAIL_BYTES = 256 << 20
DISK_WARN_BYTES = 1 << 30
PYTHON_MIN = (3, 14)
PYTHON_MAX = (3, 15)
LOCK = find_shared("requirements/requirements.lock")
_DEFAULT_REMEDY = "see the message; `econode debug dump FILE` writes a support bundle"
_GROUP_AND_OTHER_BITS = stat.S_IRWXG | stat.S_IRWXO
# Captures the name and version of a line such as `httpx[http2]==0.28.1 ; marker`.
_PIN = re.compile(r"^([A-Za-z0-9][A-Za-z0-9._-]*)(?:\[[^\]]*\])?\s*==\s*([^\s;\\]+)")


class DoctorFinding(msgspec.Struct, frozen=True):
    """The result of one check. `remedy` is empty if the check passed."""

    check: str
    level: Level
    message: str
    remedy: str = ""


Check = Callable[[Home], Iterator[DoctorFinding]]


def examine(home: Home, checks: tuple[tuple[str, Check], ...]) -> list[DoctorFinding]:
    """Run the checks in order, and return all their findings."""
    findings: list[DoctorFinding] = []
    for name, check in checks:
        try:
            findings += check(home)
        except Problem as problem:
            where = f" ({problem.where})" if problem.where else ""
            findings.append(DoctorFinding(name, "fail", f"{problem.detail}{where}", problem.remedy))
        except (OSError, sqlite3.Error) as error:
            reason, remedy = explain(error, home.ledger_path)
            findings.append(
                DoctorFinding(
                    name, "fail", f"this check could not run: {reason}", remedy or _DEFAULT_REMEDY
                )
            )
        except EconodeError as error:
            findings.append(
                DoctorFinding(name, "fail", f"this check could not run: {error}", _DEFAULT_REMEDY)
            )
    return findings


def is_locked(home: Home) -> bool:
    """Whether a process, such as the node, holds the home's lock. False on a read-only disk."""
    if not home.lock_path.exists() or is_read_only(home.lock_path):
        return False
    try:
        with home.lock():
            return False
    except Problem as problem:
        if problem.type != "home-in-use":
            raise
        return True


def check_home(home: Home) -> Iterator[DoctorFinding]:
    home.check_initialised()
    for path in (home.path, home.key_path, home.token_path):
        if not path.exists():
            continue
        status = path.stat()
        if path == home.path and status.st_uid != os.geteuid():
            continue  # a mounted volume, which this user accesses through its group
        mode = stat.S_IMODE(status.st_mode)
        wanted = "700" if path.is_dir() else "600"
        if mode & _GROUP_AND_OTHER_BITS:
            level: Level = "warn" if path == home.path else "fail"
            message = f"{path.name} is accessible to other users (mode {mode:04o})"
            yield DoctorFinding("permissions", level, message, f"chmod {wanted} {quote(path)}")
    peer_id = home.load_peer_id()
    yield DoctorFinding("permissions", "ok", f"home and key of {peer_id} can be read")
    if home.key_path.stat().st_mode & stat.S_IWUSR == 0:
        remedy = f"chmod 600 {quote(home.key_path)}"
        yield DoctorFinding(
            "permissions",
            "warn",
            "node.key cannot be replaced: the node's key file is read-only",
            remedy,
        )


def check_key_copy(home: Home) -> Iterator[DoctorFinding]:
    """A home that has never run has no credits yet, and cannot be backed up."""
    if home.has_history() and key_copy.lacks_key_copy(home):
        yield DoctorFinding("key", "warn", key_copy.REMINDER, key_copy.REMEDY)


def check_config(home: Home) -> Iterator[DoctorFinding]:
    config = read_config(home)
    yield DoctorFinding("config", "ok", f"{home.config_path.name} is valid")
    if not config.network.announce and all("/127." in item for item in config.network.listen):
        yield DoctorFinding(
            "config",
            "warn",
            "this node listens only on loopback: no other machine can reach it",
            "set [network] listen to an address that others reach",
        )
    missing = list_missing(home.config_path, config)
    for problem in missing:
        yield DoctorFinding("config", "warn", problem.detail, problem.remedy)
    for item in config.capability:
        if item.target == native.TARGET and not missing:
            buyers = ", ".join(item.buyers or ())
            message = f"the sandbox of {item.name} passed its test; its buyers: {buyers}"
            yield DoctorFinding("config", "ok", message)
            if item.programs is None:
                yield DoctorFinding(
                    "config", "warn", native.PROGRAMS_UNDECIDED, native.PROGRAMS_REMEDY
                )


def check_containers(home: Home) -> Iterator[DoctorFinding]:
    """On a machine that runs buyers' code, try a container, and each GPU inside one."""
    try:
        capabilities = read_config(home).capability
    except Problem:
        return  # `check_config` reports it
    if not any(item.target == native.TARGET for item in capabilities):
        return

    import trio

    from node.sandbox.containers.cards import examine_cards
    from node.sandbox.containers.fitness import find_obstacle

    with TemporaryDirectory() as scratch:
        if obstacle := trio.run(find_obstacle, Path(scratch)):
            cause, _, remedy = obstacle.partition("; ")
            message = f"partners cannot run commands here: {cause}"
            yield DoctorFinding("containers", "warn", message, remedy or _DEFAULT_REMEDY)
            return
        yield DoctorFinding(
            "containers", "ok", "a container for partners' commands passed its test"
        )
        cards, cuda = trio.run(examine_cards, Path(scratch))
    for card in cards:
        name = f"GPU {card.name} ({card.uuid})" if card.uuid else f"GPU {card.name}"
        if card.obstacle:
            remedy = "check `nvidia-smi` and NVIDIA's driver, and run `nvidia-modprobe -u -c 0`"
            yield DoctorFinding(
                "containers", "warn", f"{name} is unusable: {card.obstacle}", remedy
            )
            continue
        facts = [f"{name} passed its test in a container"]
        if card.free_bytes is not None:
            facts.append(f"{card.free_bytes >> 20:,} MiB are free")
        if cuda is not None:
            facts.append(f"its driver runs CUDA up to {cuda[0]}.{cuda[1]}")
        yield DoctorFinding("containers", "ok", "; ".join(facts))


def read_config(home: Home) -> Config:
    config = load_config(home.config_path)
    for address in (*config.network.listen, *config.network.announce):
        check_address(address, "[network] of the configuration")
    return config


def check_genesis(home: Home) -> Iterator[DoctorFinding]:
    from node.home.folder import check_network
    from node.ledger.file import read_network

    genesis = home.load_genesis()
    network = genesis.compute_network_id().hex()
    if home.ledger_path.exists():
        check_network(genesis, read_network(home.ledger_path), home.ledger_path)
    yield DoctorFinding("genesis", "ok", f"network {genesis.name}, {network[:16]}…")
    member_count = _count_members(home) if home.has_history() else len(genesis.members)
    if member_count is None:
        yield DoctorFinding("genesis", "ok", "members not counted: the node is not running")
    elif member_count < 4:
        message = f"a committee of {member_count} survives no faulty member (f = 0)"
        remedy = "have four or more machines that stay on become members: docs/credits.md"
        yield DoctorFinding("genesis", "warn", message, remedy)


def _count_members(home: Home) -> int | None:
    """The current number of members, asked of the running node; None if it is not running."""
    from node.client.client import connect

    try:
        with connect(home) as client:
            return client.status().n
    except Problem as problem:
        if problem.type != "not-running":
            raise
        return None


def check_disk(home: Home) -> Iterator[DoctorFinding]:
    free = shutil.disk_usage(home.path).free
    size = home.ledger_path.stat().st_size if home.ledger_path.exists() else 0
    message = f"{free >> 20} MiB are free, the ledger has {size >> 20} MiB"
    remedy = "make room: econode ledger prune --keep 30d --blobs, or move the home to a larger disk"
    if free < DISK_FAIL_BYTES:
        yield DoctorFinding("disk", "fail", message, remedy)
    elif free < max(DISK_WARN_BYTES, 2 * size):
        yield DoctorFinding("disk", "warn", f"{message}: a backup needs twice that", remedy)
    else:
        yield DoctorFinding("disk", "ok", message)


def check_versions(home: Home) -> Iterator[DoctorFinding]:
    python = sys.version_info[:2]
    if not PYTHON_MIN <= python <= PYTHON_MAX:
        remedy = "use Python {}.{} to {}.{}".format(*PYTHON_MIN, *PYTHON_MAX)
        yield DoctorFinding("versions", "fail", "Python {}.{}".format(*python), remedy)
    for problem in list_incompatible_extras():
        yield DoctorFinding("versions", "warn", problem.detail, problem.remedy)
    pins = read_pins()
    mismatches = []
    for name, locked in sorted(pins.items()):
        try:
            installed = metadata.version(name)
        except metadata.PackageNotFoundError:
            installed = "none"
        if installed != locked:
            mismatches.append(f"{name} {installed} (locked: {locked})")
    if mismatches:
        message = (
            "these libraries are not the locked versions, with which Econode was tested:"
            f" {', '.join(mismatches)}"
        )
        yield DoctorFinding("versions", "warn", message, f"install those: {describe_install()}")
    else:
        message = "Python {}.{}".format(*python) + f", {len(pins)} libraries as locked"
        yield DoctorFinding("versions", "ok", message)


def read_pins() -> dict[str, str]:
    """Name and version of each library that this program was tested with."""
    from packaging.markers import Marker  # only this check needs it

    pins = {}
    for line in LOCK.read_text().splitlines():
        marker = line.partition(";")[2].strip(" \\")
        if (match := _PIN.match(line)) and (not marker or Marker(marker).evaluate()):
            pins[match[1]] = match[2]
    return pins


def check_databases(home: Home) -> Iterator[DoctorFinding]:
    if not home.has_history():
        yield DoctorFinding("databases", "ok", "this node has not run yet")
        return
    remedies = {
        home.votes_path: "do not start this node: restore a backup into a new home",
        home.ledger_path: "move it away and start: the node fetches it again from its peers",
    }
    for path, schema in (
        (home.votes_path, migrations.VOTES),
        (home.ledger_path, migrations.LEDGER),
    ):
        if not path.exists():
            yield DoctorFinding("databases", "fail", f"{path.name} is missing", remedies[path])
        else:
            yield check_database(path, schema, remedies[path])
    yield from _check_restored_mark(home)
    yield from _check_splits(home)


def check_database(path: Path, schema: Schema, remedy: str) -> DoctorFinding:
    try:
        version = read_version(path, schema)
        with closing(connect_readonly(path)) as connection:
            lines = [row[0] for row in connection.execute("PRAGMA integrity_check(3)")]
    except sqlite3.Error as error:
        reason, specific_remedy = explain(error, path)
        return DoctorFinding(
            "databases", "fail", f"{path.name}: {reason}", specific_remedy or remedy
        )
    if lines != ["ok"] or version is None:
        return DoctorFinding("databases", "fail", f"{path.name} is damaged: {lines[0]}", remedy)
    if version > schema.version:
        message = f"{path.name} has schema {version}, this program knows {schema.version}"
        return DoctorFinding("databases", "fail", message, "upgrade Econode")
    if version < schema.version:
        message = (
            f"{path.name} has schema {version}; the next start migrates it to {schema.version}"
        )
        return DoctorFinding(
            "databases", "warn", message, "back it up first: econode ledger backup DIR"
        )
    return DoctorFinding("databases", "ok", f"{path.name} is whole, schema {version}")


def _check_splits(home: Home) -> Iterator[DoctorFinding]:
    """Report a recorded split of the ledger (peers hold a conflicting history) that keeps this node
    from working. Skipped for a running node, which raises its own alarm.
    """
    if not is_locked(home):
        for split in read_record(home.path).splits:
            if split.stops:
                yield DoctorFinding("databases", "fail", split.describe(), "econode ledger rejoin")


def _check_restored_mark(home: Home) -> Iterator[DoctorFinding]:
    with closing(connect_readonly(home.votes_path)) as votes:
        version = read_version(home.votes_path, migrations.VOTES) or 0
        if not 2 <= version <= migrations.VOTES.version:  # the table `restored` came with schema 2
            return
        (restored_ms,) = votes.execute("SELECT max(restored_ms) FROM restored").fetchone()
        # The table `passed` is empty until the restored node may sign again.
        passed = votes.execute("SELECT count(*) FROM passed").fetchone()[0]
    if restored_ms is not None and not passed:
        yield DoctorFinding(
            "databases",
            "warn",
            "restored from a backup: this node observes, and signs nothing yet, so that it"
            " cannot contradict what it signed after the backup",
            "keep the node running: it signs again once its peers have given it the newer part of"
            " the log. `econode status` says whom it waits for",
        )
