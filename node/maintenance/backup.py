"""Implements `econode ledger backup`, which copies a node's data directory into one file, whether
or not the node is running.

The vote log (the consensus votes that this node has signed) is copied before the ledger. A starting
node expects its ledger to reach at least the vote log's last checkpoint, and this order ensures
that. Each copy shows its database at one moment, while others may write to it. See
docs/adr/0020-backup-and-restore.md.
"""

import io
import shutil
import sqlite3
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from fnmatch import fnmatch
from hashlib import sha256
from pathlib import Path

from econode.machine.syncing import open_atomic
from identity.errors import EconodeError
from node.client.unanswered import FOLDER as UNANSWERED_FOLDER
from node.client.unanswered import Unanswered
from node.home.folder import Home
from node.home.key_copy import note_key_copied
from node.home.names import CLAIMED_NAMES_FILE
from node.ledger.migrations import LEDGER as LEDGER_SCHEMA
from node.ledger.migrations import VOTES as VOTES_SCHEMA
from node.ledger.migrations import connect_readonly, copy_database, read_version
from node.ledger.states import read_checkpoint
from node.machine.disk_words import describe
from node.machine.files import PRIVATE_MODE
from node.maintenance.backup_file import (
    DATABASES,
    LEDGER,
    SMALL_PARTS,
    UNANSWERED,
    VOTES,
    BackupManifest,
    BackupWriter,
    InvalidBackup,
    Progress,
    Tip,
    verify_backup,
)
from node.network.replication import recipients
from node.problem import Problem
from node.version import get_version
from protocols.ledger.operations.operation import BLOB_BYTES_MAX

SPARE_BYTES = 16 << 20
"""The disk space that must stay free after a backup."""
LOCKED_AFTER_S = 2.0
"""A database that admits no reader for this long is locked by its node."""
SECRET_FILES = ("node.key", "api.token")
"""Files that let their holder act as the node. They are in a backup only on request."""
DISPOSABLE = (
    *("lock", "node.json", "node.log*", "files", "scratch", "native", "solver", "__pycache__"),
    "*.sqlite3-wal",
    "*.sqlite3-shm",
    "*.sqlite3.schema-*",
    CLAIMED_NAMES_FILE,
    recipients.FILE,  # it is made again from the ledger
    "journal",  # by the time of a restore, its operations are executed or obsolete
    *("successor.new", "successor.pending"),  # no backup is made while the second exists
)
"""Patterns of the files that a node recreates or does not need.

A test checks that every other file that a node writes is part of a backup.
"""
_REQUIRED = ("config.toml", "genesis.json", "node.key")


def write_backup(
    home: Home, target: Path, *, with_key: bool, with_blobs: bool, progress: Progress
) -> tuple[Path, BackupManifest]:
    """Write a backup of `home`, and verify it. Returns its path and manifest. Raises Problem.

    `target` is the name of a new file, or a folder in which the file gets a generated name.
    """
    home.check_initialised()
    home.load_genesis()
    if not home.has_history():
        raise Problem(
            "nothing-to-back-up",
            "this node has never run, so it has no votes or ledger to back up",
            where=str(home.path),
            remedy="keep node.key and genesis.json; `econode up` creates the rest",
        )
    if target.is_dir():
        timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        target = target / f"econode-{home.load_peer_id()[-8:]}-{timestamp}.backup"
    if target.exists():
        raise Problem(
            "file-exists",
            "the file already exists, and a backup never overwrites one",
            where=str(target),
            remedy="give a new name, or a folder",
            status=409,
        )
    _check_free_space(home, target.parent, with_blobs)
    try:
        with (
            tempfile.TemporaryDirectory(prefix=".econode-backup-", dir=target.parent) as folder,
            open_atomic(target, mode=PRIVATE_MODE) as file,
        ):
            writer = BackupWriter(file, progress)
            _write_parts(home, Path(folder), writer, with_key=with_key, progress=progress)
            if with_blobs:
                for digest, data in _read_blobs(home.blobs_path):
                    writer.add_blob(digest, data)
            writer.finish(_make_manifest(home, Path(folder), writer))
    except sqlite3.Error as error:
        raise _explain_failure(home.path, describe(error, home.ledger_path)) from None
    manifest = _verify_written(target, progress)
    if with_key and not target.resolve().is_relative_to(home.path.resolve()):
        with suppress(OSError):  # the home may be read-only, and the reminder then goes on
            note_key_copied(home)
    return target, manifest


def _verify_written(target: Path, progress: Progress) -> BackupManifest:
    """Verify the written backup as a restore would, and delete it if it is damaged."""
    try:
        return verify_backup(target, progress)
    except InvalidBackup as error:
        target.unlink()
        raise Problem(
            "backup-damaged",
            f"the backup failed verification after writing: {error}",
            where=str(target),
            remedy="the disk may be failing: write it to another one",
        ) from None


def _write_parts(
    home: Home, folder: Path, writer: BackupWriter, *, with_key: bool, progress: Progress
) -> None:
    for name in SMALL_PARTS:
        path = home.path / name
        if name == UNANSWERED:
            data = Unanswered(home.path).dump()
        elif name in SECRET_FILES and not with_key:
            continue
        elif name in _REQUIRED or path.is_file():
            data = path.read_bytes()
        else:
            continue
        if data is not None:
            _check_size(path, len(data))
            writer.add(name, io.BytesIO(data), len(data))
    for path in _list_databases(home):
        if path == home.actors_path and _is_locked(path):
            continue  # `list_left_out` names it
        copy = folder / path.name
        copy_at_one_moment(path, copy, progress)
        with copy.open("rb") as source:
            writer.add(path.name, source, copy.stat().st_size)


def _check_size(path: Path, size: int) -> None:
    """Raise Problem now for a file that is too large for a restore to accept."""
    if size > SMALL_PARTS[path.name]:
        raise Problem(
            "backup-failed",
            f"no backup was written: {path.name} has {size} bytes, but a backup holds at most"
            f" {SMALL_PARTS[path.name]} of it",
            where=str(path),
            remedy="shorten the file, or move it out of the home",
        )


def _is_locked(path: Path) -> bool:
    """Whether another process has locked the database against readers. Nodes of earlier releases do
    that with their actors' database.
    """
    uri = f"{path.absolute().as_uri()}?mode=ro"
    try:
        with closing(sqlite3.connect(uri, uri=True, timeout=LOCKED_AFTER_S)) as connection:
            connection.execute("SELECT 1 FROM sqlite_schema LIMIT 1").fetchone()
    except sqlite3.Error as error:  # other errors are reported when the file is copied
        return error.sqlite_errorcode == sqlite3.SQLITE_BUSY
    return False


def _list_databases(home: Home) -> list[Path]:
    paths = (home.path / name for name in DATABASES)
    return [path for path in paths if path.name in (VOTES, LEDGER) or path.exists()]


def list_left_out(home: Home, manifest: BackupManifest) -> list[str]:
    """The files and folders of the home that a restore would miss, by name."""
    included = {part.name for part in manifest.parts} | {UNANSWERED_FOLDER}
    if manifest.blobs or not any(home.blobs_path.glob("[0-9a-f][0-9a-f]/*")):
        included.add(home.blobs_path.name)
    names = sorted(path.name for path in home.path.iterdir())
    return [
        name
        for name in names
        if name not in included and not any(fnmatch(name, pattern) for pattern in DISPOSABLE)
    ]


def copy_at_one_moment(path: Path, copy: Path, progress: Progress) -> None:
    """Copy a SQLite file that others may be writing, and check the copy. Raises Problem."""
    step = f"copying {path.name}"
    try:
        with closing(connect_readonly(path)) as connection:
            page_bytes = int(connection.execute("PRAGMA page_size").fetchone()[0])

            def report_progress(_: int, left: int, total: int) -> None:
                progress(step, (total - left) * page_bytes, total * page_bytes)

            copy_database(connection, copy, report_progress)
        progress(f"checking {path.name}", 0, 0)
        with closing(open_immutable(copy)) as checked:
            verdict = checked.execute("PRAGMA quick_check(1)").fetchone()[0]
    except sqlite3.Error as error:
        raise _explain_failure(path, describe(error, path)) from None
    if verdict != "ok":
        raise _explain_failure(path, f"the file is damaged: {verdict}")


def open_immutable(path: Path) -> sqlite3.Connection:
    """Open a database that nobody writes, without SQLite's `-wal` and `-shm` files."""
    uri = f"{path.absolute().as_uri()}?mode=ro&immutable=1"
    return sqlite3.connect(uri, uri=True, isolation_level=None)


def _make_manifest(home: Home, folder: Path, writer: BackupWriter) -> BackupManifest:
    genesis = home.load_genesis()
    versions = {
        VOTES: read_version(folder / VOTES, VOTES_SCHEMA) or 0,
        LEDGER: read_version(folder / LEDGER, LEDGER_SCHEMA) or 0,
    }
    with closing(open_immutable(folder / LEDGER)) as ledger:
        tips = read_tips(ledger)
    return BackupManifest(
        created_ms=time.time_ns() // 1_000_000,
        program=get_version(),
        peer_id=home.load_peer_id(),
        network=genesis.name,
        network_id=genesis.compute_network_id().hex(),
        schemas=versions,
        tips=tips,
        parts=tuple(writer.parts),
        blobs=writer.blobs,
        blob_bytes=writer.blob_bytes,
    )


def read_tips(ledger: sqlite3.Connection) -> tuple[Tip, ...]:
    """Where each committee's log ends: at its last entry, or at a snapshot after that."""
    rows = ledger.execute(
        "SELECT committee, max(position), hash FROM entries GROUP BY committee ORDER BY committee"
    ).fetchall()
    tips = []
    for committee, position, head in rows:
        snapshot = ledger.execute(
            "SELECT position, certificate FROM snapshots WHERE committee = ? AND kind = 'begin' "
            "AND position > ? ORDER BY position DESC LIMIT 1",
            (committee, position),
        ).fetchone()
        if snapshot is not None:
            position, certificate = snapshot
            head = read_checkpoint(certificate).head
        tips.append(Tip(committee.hex(), position, head.hex()))
    return tuple(tips)


def _read_blobs(folder: Path) -> Iterator[tuple[bytes, bytes]]:
    """Yield the digest and content of each intact blob, skipping those evicted meanwhile."""
    for path in sorted(folder.glob("[0-9a-f][0-9a-f]/*")):
        try:
            if path.stat().st_size > BLOB_BYTES_MAX:
                continue
            data = path.read_bytes()
        except FileNotFoundError:
            continue
        digest = sha256(data).digest()
        if path.name == digest.hex():
            yield digest, data


def _check_free_space(home: Home, folder: Path, with_blobs: bool) -> None:
    """Raise Problem unless the disk can hold the backup and the databases' temporary copies."""
    databases = _list_databases(home)
    logs = [path.with_name(f"{path.name}-wal") for path in databases]
    needed = 2 * sum(map(_get_size, (*databases, *logs)))
    if with_blobs:
        needed += sum(map(_get_size, home.blobs_path.glob("[0-9a-f][0-9a-f]/*")))
    try:
        free = shutil.disk_usage(folder).free
    except OSError as error:
        raise Problem(
            "unwritable",
            f"cannot write the backup to this folder: {error.strerror}",
            where=str(folder),
        ) from None
    if free < needed + SPARE_BYTES:
        raise Problem(
            "disk-full",
            f"the backup temporarily needs {needed + SPARE_BYTES} bytes, but only {free} are free",
            where=str(folder),
            remedy="write to another disk, or make room: `econode ledger prune`",
        )


def _get_size(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:  # evicted or deleted meanwhile
        return 0


def _explain_failure(path: Path, reason: str) -> EconodeError:
    return Problem(
        "backup-failed",
        f"no backup was written: {reason}",
        where=str(path),
        remedy="check the home with `econode doctor`, and the ledger with `econode ledger verify`",
    )
