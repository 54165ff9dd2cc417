"""Implements `econode ledger restore`, which recreates a node's data directory from a backup.

The backup lacks any votes that a member signed after it. So the vote log is marked as restored, and
the member signs nothing until a quorum has moved beyond every log position that it may have voted
on (`protocols/pbft/memory.py`). A committee's only member instead waits until the nodes that it
trades with have sent it the missing batches (`node/ledger/recovery/`). See
docs/adr/0020-backup-and-restore.md.
"""

import contextlib
import os
import secrets
import shutil
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from econode.machine.syncing import sync_path, write_atomic
from identity import keys
from identity.errors import EconodeError, InvalidBytes, InvalidKey
from node.client.unanswered import Unanswered
from node.feature_list import import_from_features
from node.home.folder import HOME_MODE, Home, read_genesis
from node.home.key_copy import note_key_copied
from node.ledger import funding_notes
from node.ledger.migrations import LEDGER as LEDGER_SCHEMA
from node.ledger.migrations import VOTES as VOTES_SCHEMA
from node.ledger.migrations import Schema, migrate
from node.ledger.recovery.record import read_record, write_record
from node.machine.files import PRIVATE_MODE
from node.maintenance.backup import open_immutable, read_tips
from node.maintenance.backup_file import (
    BLOB,
    SMALL_PARTS,
    UNANSWERED,
    BackupManifest,
    BackupMember,
    InvalidBackup,
    Progress,
    read_backup,
)
from node.membership.machines.file import end_joining
from node.membership.seats.file import FILE as SEATS_FILE
from node.pbft.vote_log import mark_restored
from node.problem import Problem
from node.sharing.unconfirmed import mark_unconfirmed
from node.text.files import read_text


def restore_backup(
    source: Path,
    home: Home,
    *,
    key: Path | None,
    votes_are_current: bool,
    progress: Progress,
    with_tokens: bool = False,
    with_actors: bool = False,
) -> BackupManifest:
    """Create `home`, which must not exist yet, from the backup in `source`.

    `key` is the key file, needed if the backup has none. `votes_are_current` asserts that nothing
    was signed with that key since the backup. If it is false, API tokens and hooks are restored
    only `with_tokens`, and actors only `with_actors`, since they may have changed. Rights
    wait for the owner. Raises Problem; then nothing is left behind.
    """
    with open_new_home(home) as new_home:
        _check_free_space(source, home.path.parent)
        manifest = _unpack(source, new_home.path, progress)
        _check_parts(new_home, manifest, source)
        _install_key(new_home, manifest, key)
        note_key_copied(new_home)
        _prepare_vote_log(new_home, manifest, votes_are_current)
        if not votes_are_current:
            stop_own_work(new_home)
            mark_unconfirmed(new_home)
            end_joining(new_home)
            # Drop the owner's saved choices about committee membership, which may be outdated.
            (new_home.path / SEATS_FILE).unlink(missing_ok=True)
            _drop_stale_actors(new_home, manifest, source, with_actors)
            if not with_tokens:
                new_home.grants_path.unlink(missing_ok=True)
                new_home.token_path.unlink(missing_ok=True)
                new_home.hooks_path.unlink(missing_ok=True)
        _restore_unanswered(new_home, source)
    return manifest


@contextlib.contextmanager
def open_new_home(home: Home) -> Iterator[Home]:
    """Yield a temporary folder to fill, which becomes `home` when the block ends.

    Raises Problem if `home` exists. After any error nothing is left behind.
    """
    _check_home_unused(home)
    temporary = home.path.with_name(f".{home.path.name}.econode-{secrets.token_hex(4)}")
    temporary.mkdir(mode=HOME_MODE)
    try:
        new_home = Home(temporary)
        yield new_home
        _record_restore_time(new_home)
        new_home.blobs_path.mkdir(mode=HOME_MODE, exist_ok=True)
        if not new_home.token_path.exists():
            new_home.write_token()
        _sync_all(temporary)
        with contextlib.suppress(FileNotFoundError):
            home.path.rmdir()  # an empty folder may be replaced
        os.rename(temporary, home.path)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)


def _check_home_unused(home: Home) -> None:
    if not home.path.parent.is_dir():
        raise Problem("unwritable", "there is no such folder", where=str(home.path.parent))
    if not home.path.exists() or (home.path.is_dir() and not any(home.path.iterdir())):
        return
    if home.lock_path.exists():
        with home.lock():  # raises where a node runs in it
            pass
    raise Problem(
        "home-exists",
        "a backup can only be restored into a new home: this one may have voted since the backup,"
        " and a node that forgets its votes could contradict them",
        where=str(home.path),
        remedy="give another folder: --home NEW",
        status=409,
    )


def _check_free_space(source: Path, folder: Path) -> None:
    try:
        needed = source.stat().st_size
        free = shutil.disk_usage(folder).free
    except OSError as error:
        raise Problem(
            "unreadable", f"cannot read the backup: {error.strerror}", where=str(source)
        ) from None
    if free < needed:
        raise Problem(
            "disk-full",
            f"the disk is too full to restore the backup: {needed} bytes are needed, {free} are"
            " free",
            where=str(folder),
        )


def _unpack(source: Path, folder: Path, progress: Progress) -> BackupManifest:
    def extract(member: BackupMember) -> None:
        blob = BLOB.fullmatch(member.name)
        if member.name in SMALL_PARTS:
            data = member.read(SMALL_PARTS[member.name])
            write_atomic(folder / member.name, data, mode=PRIVATE_MODE)
            return
        target = folder / member.name
        if blob:
            digest = blob[1]
            target = folder / "blobs" / digest[:2] / digest
            for directory in (folder / "blobs", target.parent):
                directory.mkdir(mode=HOME_MODE, exist_ok=True)
        descriptor = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE_MODE)
        with open(descriptor, "wb") as file:
            for data in member.read_chunks():
                file.write(data)

    try:
        return read_backup(source, extract, progress)
    except InvalidBackup as error:
        raise _explain_invalid(source, str(error)) from None


def _check_parts(home: Home, manifest: BackupManifest, source: Path) -> None:
    """Raise Problem unless all parts are there, and belong to one network and one node."""
    for path in (home.config_path, home.genesis_path, home.votes_path, home.ledger_path):
        if not path.exists():
            raise _explain_invalid(source, f"the backup has no {path.name}")
    genesis = read_genesis(home.genesis_path)
    network = genesis.compute_network_id()
    try:
        account = keys.parse_peer_id(manifest.peer_id)
        with closing(_open_checked(home.votes_path, VOTES_SCHEMA)) as votes:
            votes_identity = votes.execute("SELECT network, account FROM identity").fetchall()
        with closing(_open_checked(home.ledger_path, LEDGER_SCHEMA)) as ledger:
            ledger_network = ledger.execute("SELECT id FROM network").fetchall()
            tips = read_tips(ledger)
    except (sqlite3.Error, EconodeError) as error:
        raise _explain_invalid(source, str(error)) from None
    if (
        votes_identity != [(network, account)]
        or ledger_network != [(network,)]
        or tips != manifest.tips
    ):
        raise _explain_invalid(source, "the votes, ledger and genesis belong to different nodes")
    if network.hex() != manifest.network_id:
        raise _explain_invalid(source, "the backup's genesis file belongs to another network")


def _open_checked(path: Path, schema: Schema) -> sqlite3.Connection:
    """Open a database; raises InvalidBackup if it is damaged or of a newer version."""
    connection = open_immutable(path)
    version = connection.execute("PRAGMA user_version").fetchone()[0]
    application = connection.execute("PRAGMA application_id").fetchone()[0]
    if version > schema.version:
        connection.close()
        raise InvalidBackup(
            f"its {schema.name} has schema {version}, this program knows {schema.version}: "
            "upgrade Econode"
        )
    verdict = connection.execute("PRAGMA quick_check(1)").fetchone()[0]
    if application != schema.application_id or verdict != "ok":
        connection.close()
        raise InvalidBackup(f"its {schema.name} is damaged: {verdict}")
    return connection


def copy_key(key: Path, home: Home) -> None:
    """Put a key file into a new home. Raises Problem."""
    try:
        with key.open("rb") as file:
            data = file.read(SMALL_PARTS["node.key"])
    except OSError as error:
        raise Problem(
            "unreadable", f"cannot read the key file: {error.strerror}", where=str(key)
        ) from None
    write_atomic(home.key_path, data, mode=PRIVATE_MODE)
    try:
        keys.load_public_key(read_text(home.key_path, SMALL_PARTS["node.key"]))
    except InvalidKey as error:
        raise Problem("invalid-key", str(error), where=str(key)) from None


def _install_key(home: Home, manifest: BackupManifest, key: Path | None) -> None:
    """Put the node's key into the home, from `key` or else from the backup. Raises Problem unless
    it is the key of the node that was backed up.
    """
    if key is not None:
        copy_key(key, home)
    elif not home.key_path.exists():
        raise Problem(
            "no-key",
            f"this backup was written without the key of {manifest.peer_id}",
            remedy="give the file you kept: --key node.key (or back up with --with-key)",
        )
    try:
        public = keys.load_public_key(read_text(home.key_path, SMALL_PARTS["node.key"]))
    except InvalidKey as error:
        raise Problem("invalid-key", str(error), where=str(key or "node.key")) from None
    if keys.compute_peer_id(public) != manifest.peer_id:
        raise Problem(
            "another-key",
            f"this key is {keys.compute_peer_id(public)}, the backup is of {manifest.peer_id}",
            where=str(key or "node.key"),
            remedy="give the key file of the node that was backed up",
        )


def _prepare_vote_log(home: Home, manifest: BackupManifest, votes_are_current: bool) -> None:
    """Migrate the vote log, and mark it as restored unless its votes are current."""
    copy = migrate(home.votes_path, VOTES_SCHEMA)
    if copy is not None:
        copy.unlink()  # the backup already preserves the old version
    if not votes_are_current:
        mark_restored(home.votes_path, manifest.created_ms)


def _record_restore_time(home: Home) -> None:
    """Record the time of the restore in the home. If that record's file is damaged, it is left for
    the node to report.
    """
    with contextlib.suppress(Problem):
        record = replace(read_record(home.path), restored_ms=time.time_ns() // 1_000_000)
        write_record(home.path, record)


def stop_own_work(home: Home) -> None:
    """Abandon this node's open task graphs and payments for tasks in other committees, because the
    ledger may no longer show how far they got.
    """
    _stop_graphs(home)
    _stop_fundings(home)


def _stop_graphs(home: Home) -> None:
    """Close the open task graphs. They may have advanced after the ledger's present state, so
    resuming them could pay for tasks twice.
    """
    with closing(sqlite3.connect(home.ledger_path, isolation_level=None)) as ledger:
        if ledger.execute("SELECT 1 FROM sqlite_schema WHERE name = 'graphs'").fetchone():
            ledger.execute("PRAGMA synchronous = FULL")
            ledger.execute("UPDATE graphs SET is_open = 0")


def _stop_fundings(home: Home) -> None:
    """Mark the open fundings (payments for tasks in another committee) as failed. They may have
    advanced after the ledger's present state.
    """
    reason = (
        "the node was restored from a backup: `econode task list` shows what was done since, and"
        " `econode stake show` where the credits are"
    )
    with closing(sqlite3.connect(home.ledger_path, isolation_level=None)) as ledger:
        if not ledger.execute("SELECT 1 FROM sqlite_schema WHERE name = 'fundings'").fetchone():
            return
        ledger.execute("PRAGMA synchronous = FULL")
        for id_, data in ledger.execute("SELECT id, data FROM fundings WHERE is_open").fetchall():
            with contextlib.suppress(InvalidBytes):  # the node reports a damaged one at its start
                note = replace(funding_notes.decode(data), stage="failed", reason=reason)
                row = (funding_notes.encode(note), id_)
                ledger.execute("UPDATE fundings SET is_open = 0, data = ? WHERE id = ?", row)


def _drop_stale_actors(
    home: Home, manifest: BackupManifest, source: Path, keep_local: bool
) -> None:
    """Delete the backup's actors (stateful programs that several hosts may replicate).

    If `keep_local`, those that only this node hosts are kept. Replicated ones are always fetched
    again from their other hosts, since an old replica has forgotten its later votes.
    """
    if not keep_local or not home.actors_path.exists():
        home.actors_path.unlink(missing_ok=True)
        return
    try:
        for feature in import_from_features("restoring"):
            feature.drop_shared(home, keys.parse_peer_id(manifest.peer_id))
    except (sqlite3.Error, EconodeError) as error:
        raise _explain_invalid(
            source, f"the actors in the backup cannot be read: {error}"
        ) from None


def _restore_unanswered(home: Home, source: Path) -> None:
    """Restore the notes of unanswered commands, so that a repeated payment is made only once."""
    path = home.path / UNANSWERED
    if path.exists():
        try:
            Unanswered(home.path).load(path.read_bytes())
        except (ValueError, RecursionError) as error:
            raise _explain_invalid(source, f"{UNANSWERED}: {error}") from None
        path.unlink()


def _sync_all(folder: Path) -> None:
    """Sync all files and folders, so that nothing can be missing after the rename."""
    for path in [*folder.rglob("*"), folder]:
        sync_path(path)


def _explain_invalid(source: Path, reason: str) -> Problem:
    return Problem(
        "invalid-backup",
        f"nothing was restored: {reason}",
        where=str(source),
        remedy="use another backup, or the key alone (--key FILE --from ADDRESS)",
    )
