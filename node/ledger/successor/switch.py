"""Moves a stopped node's home from its network to a successor, and keeps the former data.

`begin` prepares the new files in a folder, and renames it to `Home.switch_path`. Until that moment
the home is unchanged. From then on no node starts in it until `finish` has run, which may be
interrupted and repeated. The caller holds the home's lock.
"""

import shutil
import sqlite3
from contextlib import closing, suppress
from pathlib import Path

from econode.machine.syncing import sync_path, write_atomic
from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from node.calls import debts, totals
from node.calls.record_file import decode_record, encode_record
from node.feature import load_features
from node.home import contacts
from node.home.config_edits import set_key
from node.home.config_file import load_config
from node.home.folder import HOME_MODE, Home, read_genesis
from node.ledger.successor.offers import CheckedSuccessor
from node.machine.files import PRIVATE_MODE
from node.membership.seats import file as seats
from protocols.calls.accounts import CallAccount
from protocols.calls.tabs import verify_total
from protocols.genesis import Genesis
from protocols.ledger.successor.debts import carry_debts

OFFER_FILE = "successor.cbor"
KEPT_FILES = (
    *("router.asked", "share.asked", "names.json", "memory.sqlite3", "invitations.json"),
    *("outvoted.json", "seller-records.json", "inviters.json", "usage.json", "returns.json"),
    *("sales.json", "recent-sellers.json", "model-keys.json", "hooks.sqlite3"),
    *("machines.json", "machines.ticket", "awards.json", "score-history.json"),
    *("model-records.json", "readers.json", "agreed-prices.json"),
)
"""The features' files that stay valid. All their others belong to the former network."""
_REPLACED_FILES = (debts.FILE, seats.FILE, contacts.FILE, "genesis.json")
_ARCHIVED_FOLDERS = ("unanswered", "batches", "call-results", "journal")
_CORE_DATABASES = ("votes.sqlite3", "ledger.sqlite3", "a2a.sqlite3")
_RESETS = {
    "grants.sqlite3": "DELETE FROM holds",
    "hooks.sqlite3": "UPDATE hooks SET position = 1, item = 0",
}
"""Statements that remove positions of the former log from databases that are kept."""


def find_archive(home: Home, successor: Genesis) -> Path:
    """The folder with the data of the network that `successor` follows."""
    former = successor.get_predecessor()
    assert former is not None
    return home.path / f"predecessor-{former.network.hex()[:12]}"


def begin(home: Home, offer: CheckedSuccessor, key: PrivateKey) -> None:
    """Commit the home to the successor. Raises OSError or Problem."""
    archive = find_archive(home, offer.genesis)
    archive.mkdir(mode=HOME_MODE, exist_ok=True)
    write_atomic(archive / OFFER_FILE, offer.data)
    for name in _REPLACED_FILES:
        with suppress(FileNotFoundError):
            write_atomic(archive / name, (home.path / name).read_bytes(), mode=PRIVATE_MODE)
    staged = Home(home.path / "successor.new")
    if staged.path.exists():
        shutil.rmtree(staged.path)
    staged.make_folder()
    staged.write_genesis(offer.genesis)
    _stage_debts(home, staged, offer, key)
    _stage_seats(home, staged, offer.genesis)
    contacts.add_contacts(staged.path, ())  # the genesis has the founder's present address
    sync_path(staged.path)
    staged.path.rename(home.switch_path)
    sync_path(home.path)


def finish(home: Home) -> None:
    """Put the former files aside, and the new ones in place. Raises OSError or Problem."""
    staged = Home(home.switch_path)
    if staged.genesis_path.exists():  # it is the last file to leave the folder
        genesis = read_genesis(staged.genesis_path)
        _archive_former_files(home, find_archive(home, genesis))
        for name, statement in _RESETS.items():
            if (home.path / name).exists():
                with closing(sqlite3.connect(home.path / name, isolation_level=None)) as database:
                    database.execute(statement)
        if genesis.get_member_keys() == (home.load_public_key(),):
            set_key(home.config_path, "consensus", "allow_single", True)
        for name in _REPLACED_FILES:
            with suppress(FileNotFoundError):
                (staged.path / name).rename(home.path / name)
            sync_path(home.path)
    staged.path.rmdir()
    sync_path(home.path)


def _archive_former_files(home: Home, archive: Path) -> None:
    declared = (
        name for feature in load_features() for name in (*feature.files, *feature.databases)
    )
    for name in (*declared, *_CORE_DATABASES, *_ARCHIVED_FOLDERS):
        if name not in (*KEPT_FILES, *_REPLACED_FILES):
            for path in (
                home.path / f"{name}{suffix}" for suffix in ("", "-wal", "-shm", "-journal")
            ):
                if path.exists():
                    path.rename(archive / path.name)
    sync_path(archive)
    sync_path(home.path)


def _stage_seats(home: Home, staged: Home, genesis: Genesis) -> None:
    """Keep the owner's request for a seat. Its decisions were about the former committee."""
    former = seats.read_seats(home)
    is_founder = genesis.get_member_keys() == (home.load_public_key(),)
    request = None if is_founder else former.request
    seats.write_seats(staged, seats.Seats(request=request, has_asked_owner=former.has_asked_owner))


def _stage_debts(home: Home, staged: Home, offer: CheckedSuccessor, key: PrivateKey) -> None:
    """Write the unsettled debts of direct calls, as carried over to the successor, to `staged`."""
    target = totals.TotalFile(staged.path / debts.FILE)
    write_atomic(target.path, b"", mode=PRIVATE_MODE)
    if load_config(home.config_path).network.light:
        return  # a light node cannot see what it has settled
    committee = offer.books.committee
    debt_records = []
    signed_totals = []
    # A running node drops damaged slots, too.
    for data in totals.TotalFile(home.path / debts.FILE).read().values():
        with suppress(InvalidBytes):
            debt_records.append(decode_record(data, CallAccount))
    for data in totals.TotalFile(home.path / totals.NAME).read().values():
        with suppress(InvalidBytes):
            signed_totals.append(verify_total(data, committee.network, committee.id))
    carried = carry_debts(
        offer.books, debt_records, signed_totals, key, offer.genesis.make_committee()
    )
    for slot, account in enumerate(carried):
        target.write(slot, encode_record(account))
    sync_path(target.path)
