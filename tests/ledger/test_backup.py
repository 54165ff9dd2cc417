"""The file of a backup: whole or refused, and a home made of it that remembers where it is from."""

import io
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
import tarfile
from contextlib import closing
from fnmatch import fnmatch
from hashlib import sha256
from pathlib import Path

import msgspec
import pytest
import trio
import typer

from identity.keys import PrivateKey
from node.client.unanswered import Unanswered
from node.extras.actors.store import ActorStore
from node.extras.hooks.store import HookStore
from node.feature import load_features
from node.grants.store import GrantStore
from node.home import key_copy
from node.home.config_file import render_config
from node.home.folder import Home
from node.ledger import funding_notes
from node.ledger.audit.verify import verify_ledger
from node.ledger.commands import backup as commands
from node.maintenance import backup_file
from node.maintenance.backup import (
    DISPOSABLE,
    copy_at_one_moment,
    list_left_out,
    read_tips,
    write_backup,
)
from node.maintenance.backup_file import BackupManifest, verify_backup
from node.maintenance.doctor import check_key_copy
from node.maintenance.restore import restore_backup
from node.network.replication.blob_store import BlobStore
from node.pbft.vote_log import VoteLog
from node.problem import Problem
from protocols.extras.actors.step import NOTHING_YET, PaxosState
from protocols.genesis import Genesis
from protocols.ledger.operations.operation import TaskSpec
from protocols.step import Persist
from tests.archives import extract
from tests.ledger.network import MEMBERS, Network
from tests.ledger.test_migrations import FIXTURES
from tests.ledger.test_states import write

ROOT = Path(__file__).resolve().parent.parent.parent
FLIPS = 40
ROW = Persist(b"c" * 16, "accepted", 0, 11, b"what it accepted", 0)


def ignore(what: str, done: int, total: int) -> None:
    """No progress is shown."""


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Home:
    """A member's home with a ledger, a vote and two blobs."""
    home, network = Home(tmp_path_factory.mktemp("a") / "home"), Network()
    home.make_folder()
    home.write_key(MEMBERS[0], None)
    home.write_token()
    home.write_genesis(network.genesis)
    trio.run(write, home.ledger_path, network)
    votes = VoteLog(home.votes_path, network.id, MEMBERS[0].public)
    trio.run(votes.append, [ROW])
    votes.close()
    store = BlobStore(home.blobs_path, bytes_max=1 << 20)
    for data in (b"an input", b"a result" * 9_999):
        store.put(data)
    home.config_path.write_text(render_config())
    return home


@pytest.fixture(scope="module")
def backup(home: Home, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("backups")
    return make(home, folder, with_key=True, with_blobs=True)[0]


def make(
    home: Home, target: Path, *, with_key: bool = False, with_blobs: bool = False
) -> tuple[Path, BackupManifest]:
    return write_backup(home, target, with_key=with_key, with_blobs=with_blobs, progress=ignore)


def restore(
    source: Path, target: Path, *, key: Path | None = None, votes_are_current: bool = False
) -> Home:
    home = Home(target)
    restore_backup(source, home, key=key, votes_are_current=votes_are_current, progress=ignore)
    return home


def read_rows(home: Home) -> list[Persist]:
    votes = VoteLog(home.votes_path, Network().id, MEMBERS[0].public)
    found: list[Persist] = []

    async def read() -> None:
        found.extend(await votes.read_rows(ROW.committee))

    trio.run(read)
    votes.close()
    return found


def list_names(path: Path) -> list[str]:
    with tarfile.open(path) as tar:
        return tar.getnames()


@pytest.mark.parametrize("votes_are_current", [False, True])
def test_a_graph_of_tasks_goes_on_only_where_nothing_was_done_since(
    home: Home, tmp_path: Path, votes_are_current: bool
) -> None:
    with closing(sqlite3.connect(home.ledger_path, isolation_level=None)) as ledger:
        ledger.execute("INSERT OR REPLACE INTO graphs VALUES (x'00', 1, x'', x'')")
    source, _ = make(home, tmp_path, with_key=True)
    made = restore(source, tmp_path / "new", votes_are_current=votes_are_current)
    with closing(sqlite3.connect(made.ledger_path)) as ledger:
        assert ledger.execute("SELECT is_open FROM graphs").fetchall() == [(votes_are_current,)]


@pytest.mark.parametrize(("votes_are_current", "stage"), [(False, "failed"), (True, "crossing")])
def test_tasks_paid_from_another_committee_are_opened_only_where_nothing_was_done_since(
    home: Home, tmp_path: Path, votes_are_current: bool, stage: str
) -> None:
    note = funding_notes.FundingNote(
        id=bytes(32),
        source=b"s" * 16,
        target=b"t" * 16,
        tasks=(TaskSpec(bytes(32), bytes(32), 1, 100, 60_000),),
        amount=150,
        created_ms=1,
        stage="crossing",
    )
    with closing(sqlite3.connect(home.ledger_path, isolation_level=None)) as ledger:
        row = (note.id, funding_notes.encode(note))
        ledger.execute("INSERT OR REPLACE INTO fundings VALUES (?, 1, ?)", row)
    source, _ = make(home, tmp_path, with_key=True)
    made = restore(source, tmp_path / "new", votes_are_current=votes_are_current)
    with closing(sqlite3.connect(made.ledger_path)) as ledger:
        ((is_open, data),) = ledger.execute("SELECT is_open, data FROM fundings")
    found = funding_notes.decode(data)
    assert (is_open, found.stage) == (votes_are_current, stage)
    assert ("backup" in found.reason) != votes_are_current


def test_a_home_comes_back_and_is_marked(home: Home, backup: Path, tmp_path: Path) -> None:
    made = restore(backup, tmp_path / "new")
    for name in ("config.toml", "genesis.json", "node.key"):
        assert (made.path / name).read_bytes() == (home.path / name).read_bytes()
    assert made.load_token() != home.load_token()
    report = verify_ledger(made.ledger_path, made.load_genesis())
    assert report.is_valid
    manifest = verify_backup(backup, ignore)
    assert (manifest.tips[0].position, manifest.tips[0].head) == (
        report.position,
        report.head.hex(),
    )
    store = BlobStore(made.blobs_path, bytes_max=1 << 20)
    assert store.get(sha256(b"an input").digest()) == b"an input"
    rows = read_rows(made)
    assert ROW in rows
    assert "restored" in {row.kind for row in rows}
    assert made.path.stat().st_mode & 0o077 == 0
    assert all(path.stat().st_mode & 0o077 == 0 for path in made.path.rglob("*"))


def test_the_mark_goes_where_the_core_says_so(backup: Path, tmp_path: Path) -> None:
    made = restore(backup, tmp_path / "new")
    votes = VoteLog(made.votes_path, Network().id, MEMBERS[0].public)
    trio.run(votes.append, [Persist(ROW.committee, "passed", 0, 0, b"", 0)])
    votes.close()
    assert read_rows(made) == [ROW]
    assert read_rows(restore(backup, tmp_path / "moved", votes_are_current=True)) == [ROW]


def test_keys_and_blobs_are_in_it_only_where_asked_for(home: Home, tmp_path: Path) -> None:
    (home.path / key_copy.FILE).unlink(missing_ok=True)  # an earlier backup may have left it
    path, manifest = make(home, tmp_path)
    assert path.parent == tmp_path
    parts = ["config.toml", "genesis.json", "votes.sqlite3", "ledger.sqlite3"]
    assert list_names(path) == [*parts, "manifest.json"]
    assert [part.name for part in manifest.parts] == parts
    key = PrivateKey.generate().seed
    data = path.read_bytes()
    assert MEMBERS[0].seed not in data
    assert home.key_path.read_bytes() not in data
    assert home.load_token().encode() not in data
    assert path.stat().st_mode & 0o077 == 0
    with pytest.raises(Problem, match="without the key"):
        restore(path, tmp_path / "new")
    other = Home(tmp_path)
    other.write_key(PrivateKey(key), None)
    with pytest.raises(Problem, match="the backup is of"):
        restore(path, tmp_path / "new", key=other.key_path)
    assert restore(path, tmp_path / "new", key=home.key_path).load_peer_id() == manifest.peer_id
    with pytest.raises(Problem, match="never overwrites"):
        make(home, path)


def test_doctor_asks_for_a_copy_of_the_key_until_one_is_made(home: Home, tmp_path: Path) -> None:
    (home.path / key_copy.FILE).unlink(missing_ok=True)
    without_key, _ = make(home, tmp_path / "plain")
    (finding,) = check_key_copy(home)
    assert (finding.level, "--with-key" in finding.remedy) == ("warn", True)
    assert not list(check_key_copy(restore(without_key, tmp_path / "new", key=home.key_path)))
    make(home, tmp_path / "whole", with_key=True)
    assert not list(check_key_copy(home))


def test_a_damaged_file_is_refused_and_leaves_nothing(backup: Path, tmp_path: Path) -> None:
    """Cut anywhere, or with any byte changed, but for padding and what only a tar program reads."""
    whole, choose = backup.read_bytes(), random.Random(7)
    cuts = [whole[: choose.randrange(len(whole) - 1_024)] for _ in range(FLIPS // 2)]
    flips = []
    with tarfile.open(backup) as tar:
        members = [member for member in tar.getmembers() if member.size]
    for member in members:
        for _ in range(FLIPS // len(members)):
            at = member.offset_data + choose.randrange(member.size)
            flips.append(
                whole[:at] + bytes([whole[at] ^ 1 << choose.randrange(8)]) + whole[at + 1 :]
            )
    for number, data in enumerate([b"", *cuts, *flips]):
        path = tmp_path / f"{number}.backup"
        path.write_bytes(data)
        with pytest.raises(Problem):
            restore(path, tmp_path / "new")
        path.unlink()
        assert list(tmp_path.iterdir()) == []


def add(tar: tarfile.TarFile, name: str, data: bytes = b"", **fields: object) -> None:
    info = tarfile.TarInfo(name)
    info.size = len(data)
    for field, value in fields.items():
        setattr(info, field, value)
    tar.addfile(info, io.BytesIO(data))


@pytest.mark.parametrize(
    ("name", "fields", "words"),
    [
        ("../outside", {}, "unknown file"),
        ("/tmp/outside", {}, "unknown file"),
        ("blobs/../../outside", {}, "unknown file"),
        ("config.toml", {"type": tarfile.SYMTYPE, "linkname": "/etc/passwd"}, "not a regular file"),
        ("n" * 300, {}, "not a regular file"),
        ("genesis.json", {}, "appears twice"),
    ],
)
def test_hostile_members_are_refused(
    backup: Path, tmp_path: Path, name: str, fields: dict[str, object], words: str
) -> None:
    path = tmp_path / "hostile.backup"
    with tarfile.open(backup) as source, tarfile.open(path, "w", format=tarfile.GNU_FORMAT) as tar:
        for member in source.getmembers()[:2]:
            tar.addfile(member, source.extractfile(member))
        add(tar, name, b"x" if not fields else b"", **fields)
    with pytest.raises(Problem, match=words):
        restore(path, tmp_path / "new")
    assert list(tmp_path.iterdir()) == [path]


def test_a_large_claim_is_refused_before_it_is_read(tmp_path: Path) -> None:
    path = tmp_path / "large.backup"
    header = tarfile.TarInfo("config.toml")
    header.size = 1 << 50
    path.write_bytes(header.tobuf(tarfile.GNU_FORMAT))
    with pytest.raises(Problem, match="the limit is"):
        restore(path, tmp_path / "new")


def test_parts_of_two_nodes_make_no_home(home: Home, backup: Path, tmp_path: Path) -> None:
    """Each part is whole, and the manifest fits them: but the votes are another key's."""
    folder = tmp_path / "mixed"
    shutil.copytree(home.path, folder)
    mixed = Home(folder)
    mixed.votes_path.unlink()
    VoteLog(mixed.votes_path, Network().id, MEMBERS[1].public).close()
    path, _ = make(mixed, tmp_path / "mixed.backup", with_key=True)
    with pytest.raises(Problem, match="belong to different nodes"):
        restore(path, tmp_path / "new")


def test_an_older_backup_is_migrated_as_it_is_marked(home: Home, tmp_path: Path) -> None:
    old = Home(tmp_path / "old")
    shutil.copytree(home.path, old.path)
    for path in (old.votes_path, old.ledger_path):
        path.unlink()
    with tarfile.open(FIXTURES / "schema-1.tar.gz") as tar:
        extract(tar, old.path)
    path, manifest = make(old, tmp_path / "old.backup", with_key=True)
    assert manifest.schemas == {"votes.sqlite3": 1, "ledger.sqlite3": 1}
    made = restore(path, tmp_path / "new")
    votes = VoteLog(made.votes_path, Network().id, MEMBERS[0].public)
    votes.close()
    with closing(sqlite3.connect(made.votes_path)) as connection:
        assert connection.execute("SELECT backup_ms FROM restored").fetchall() == [
            (manifest.created_ms,)
        ]


def test_the_only_member_is_restored_and_marked(home: Home, tmp_path: Path) -> None:
    genesis: Genesis = msgspec.structs.replace(
        home.load_genesis(), members=home.load_genesis().members[:1]
    )
    alone = Home(tmp_path / "alone")
    alone.make_folder()
    alone.write_key(MEMBERS[0], None)
    alone.write_genesis(genesis)
    alone.config_path.write_text(render_config())
    network = Network()
    network.genesis, network.id = genesis, genesis.compute_network_id()

    async def open_ledger() -> None:

        from node.ledger.ledger import Ledger

        async with Ledger.open(alone.ledger_path, network.id):
            pass

    trio.run(open_ledger)
    VoteLog(alone.votes_path, network.id, MEMBERS[0].public).close()
    path, _ = make(alone, tmp_path / "b", with_key=True)
    for is_current in (False, True):
        new = restore(path, tmp_path / f"new-{is_current}", votes_are_current=is_current)
        with closing(sqlite3.connect(new.votes_path)) as votes:
            assert votes.execute("SELECT count(*) FROM restored").fetchone() == (not is_current,)


def test_what_reads_back_differently_does_not_stay(
    home: Home, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A disk that changes what is written."""
    written = backup_file.BackupWriter.finish

    def finish(writer: backup_file.BackupWriter, manifest: BackupManifest) -> None:
        writer._file.seek(600)
        writer._file.write(b"?")
        writer._file.seek(0, io.SEEK_END)
        written(writer, manifest)

    monkeypatch.setattr(backup_file.BackupWriter, "finish", finish)
    with pytest.raises(Problem, match="failed verification after writing"):
        make(home, tmp_path / "b")
    assert list(tmp_path.iterdir()) == []


def test_a_copy_is_of_one_moment_however_fast_others_write(tmp_path: Path) -> None:
    """Whatever was acknowledged before the copy began is in it, and it is sound."""
    path = tmp_path / "ledger.sqlite3"
    command = [sys.executable, "-m", "tests.ledger.writer", str(path)]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as writer:
        try:
            assert writer.stdout is not None
            for number in range(3):
                writer.send_signal(signal.SIGCONT)
                acknowledged = [int(writer.stdout.readline()) for _ in range(20)][-1]
                copy = tmp_path / f"copy-{number}"
                copy_at_one_moment(path, copy, ignore)
                writer.send_signal(signal.SIGSTOP)  # or each check makes the next one longer
                with closing(sqlite3.connect(copy)) as connection:
                    (tip,) = read_tips(connection)
                assert tip.position >= acknowledged
                report = verify_ledger(copy, Network().genesis)
                assert report.is_valid
                assert report.position == tip.position
        finally:
            writer.kill()


def test_the_owners_rules_for_ask_come_back(backup: Path, tmp_path: Path) -> None:
    first = restore(backup, tmp_path / "first")
    first.ask_path.write_text('rules = [{ name = "mine", mode = "exact" }]')
    second = restore(make(first, tmp_path, with_key=True)[0], tmp_path / "second")
    assert second.ask_path.read_text() == first.ask_path.read_text()


def test_an_old_backup_gives_no_tokens_and_no_shared_actors_unasked(home: Home, tmp_path: Path):
    used = Home(Path(shutil.copytree(home.path, tmp_path / "used")))
    me, other = MEMBERS[0].public, MEMBERS[1].public
    GrantStore(used.grants_path).close()
    with closing(ActorStore(used.actors_path)) as store:  # open, as in a running node
        for group, hosts in ((b"alone", (me,)), (b"shared", (me, other))):
            head = msgspec.structs.replace(NOTHING_YET, hosts=hosts)
            store.save(group, PaxosState(me, "shop", 1, head=head))
        store.sync()
        source, _ = make(used, tmp_path, with_key=True)
    for is_asked in (False, True):
        new = Home(tmp_path / f"new-{is_asked}")
        wanted = {"with_tokens": is_asked, "with_actors": is_asked}
        restore_backup(source, new, key=None, votes_are_current=False, progress=ignore, **wanted)
        assert new.grants_path.exists() == (new.load_token() == used.load_token()) == is_asked
        with closing(ActorStore(new.actors_path)) as store:
            assert list(store.list_standings()) == [b"alone"] * is_asked


def test_every_file_of_a_home_is_backed_up_or_disposable() -> None:
    paths = vars(Home(Path("home")))
    names = {path.name for field, path in paths.items() if field != "path"}
    known = {*backup_file.SMALL_PARTS, *backup_file.DATABASES, "blobs"}
    assert not [x for x in names - known if not any(fnmatch(x, each) for each in DISPOSABLE)]


def test_a_home_with_the_files_of_all_features_at_their_largest_comes_back(home: Home, tmp_path):
    used = Home(Path(shutil.copytree(home.path, tmp_path / "used")))
    files = {name: size for each in load_features() for name, size in each.files.items()}
    databases = [name for each in load_features() for name in each.databases]
    for name, size in files.items():
        (used.path / name).write_bytes(name.encode().ljust(size))
    for name in (*databases, "grants.sqlite3", "a2a.sqlite3"):
        with closing(sqlite3.connect(used.path / name)) as database:
            database.execute(f'CREATE TABLE "{name}" (x)')
    backup, manifest = write_backup(used, tmp_path, with_key=True, with_blobs=True, progress=ignore)
    assert list_left_out(used, manifest) == []
    new = Home(tmp_path / "new")
    restore_backup(backup, new, key=None, votes_are_current=True, progress=ignore)
    for name in files:
        assert (new.path / name).read_bytes() == (used.path / name).read_bytes()
    for name in databases:
        with closing(sqlite3.connect(new.path / name)) as database:
            assert database.execute("SELECT name FROM sqlite_schema").fetchall() == [(name,)]

    (used.path / "names.json").write_bytes(bytes(files["names.json"] + 1))
    with pytest.raises(Problem, match="a backup holds at most"):
        write_backup(used, tmp_path / "large", with_key=True, with_blobs=False, progress=ignore)
    assert not (tmp_path / "large").exists()


@pytest.mark.parametrize("data", [b"[", b'{"../lock": 1}', b'{"%064d.%032d": 1e300}' % (0, 0)])
def test_notes_of_a_strangers_backup_are_checked(tmp_path: Path, data: bytes) -> None:
    with pytest.raises(ValueError, match=r"Expected|truncated"):
        Unanswered(tmp_path).load(data)
    assert not list(tmp_path.iterdir())


def test_actors_that_an_earlier_node_holds_are_left_out(home: Home, tmp_path: Path, capsys):
    used = Home(Path(shutil.copytree(home.path, tmp_path / "used")))
    ActorStore(used.actors_path).close()
    with closing(sqlite3.connect(used.actors_path, isolation_level=None)) as held:
        held.execute("PRAGMA locking_mode = EXCLUSIVE")
        held.execute("CREATE TABLE written (x)")
        commands.backup(tmp_path / "one", home=used.path)
    assert "actors.sqlite3" in list_left_out(used, verify_backup(tmp_path / "one", ignore))
    assert "restart it with this release" in "".join(capsys.readouterr())


def test_a_missing_folder_does_not_become_a_file(home: Home, tmp_path: Path):
    with pytest.raises(typer.BadParameter, match="no folder"):
        commands.backup(f"{tmp_path}/backups/", home=home.path)
    (tmp_path / "backups").mkdir()
    commands.backup(f"{tmp_path}/backups/", home=home.path)
    assert len(list(tmp_path.glob("backups/*.backup"))) == 1


def test_the_secrets_of_hooks_are_named_and_come_back_only_when_asked(home: Home, tmp_path, capsys):
    used = Home(Path(shutil.copytree(home.path, tmp_path / "used")))
    HookStore(used.hooks_path).close()
    commands.backup(tmp_path / "one", home=used.path)
    assert "signing secrets" in "".join(capsys.readouterr())
    for flag in ("with_actors", "with_tokens", "votes_are_current"):
        new = Home(tmp_path / flag)
        commands.restore(tmp_path / "one", key=used.key_path, home=new.path, **{flag: True})
        is_named = "hooks.sqlite3 may have changed" in "".join(capsys.readouterr())
        assert is_named == (not new.hooks_path.exists()) == (flag == "with_actors")
