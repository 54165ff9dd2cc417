"""What the listing of a system admits, and what a seller can get of it."""

import base64
import gzip
import hashlib
import os
import shutil
import threading

import pytest

from econode.exec.formats import messages
from econode.exec.formats.manifest import EntryKind
from econode.exec.formats.messages import Done
from econode.exec.formats.system_messages import BLOCK_BYTES, Reads, Supply, SystemFileIndex
from econode.exec.link import SellerLink
from econode.exec.pack.system_supply import SystemSupplier
from econode.exec.system import listings
from econode.exec.system.installations import Installations
from econode.exec.system.listings import PartCache
from econode.exec.system.packages import SystemPackages
from econode.exec.system.parts import PartKind, SystemFolder
from econode.exec.system.reading import ListedPart
from econode.problem import Problem
from tests.exec.home_system import TOKEN
from tests.exec.trips import Trip
from tests.waiting import wait_until

PASSWORD = 'password = "Tr0ub4dor3x"\n'
SCRIPT = "#!/bin/sh\n"


def write(top, files, mode=0o644):
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(text if isinstance(text, bytes) else text.encode())
        (top / name).chmod(mode)


def md5(text):
    return hashlib.md5(text.encode()).hexdigest()


def record(name, files, is_own=False):
    """The metadata that pip leaves for a package with these files."""
    digests = (hashlib.sha256(text.encode()).digest() for text in files.values())
    encoded = (base64.urlsafe_b64encode(digest).decode().rstrip("=") for digest in digests)
    rows = "".join(f"{path},sha256={x},1\n" for path, x in zip(files, encoded, strict=True))
    origin = '{"url": "file:///home/ann/own", "dir_info": {}}' if is_own else ""
    return {f"{name}-1.dist-info/RECORD": rows, f"{name}-1.dist-info/direct_url.json": origin}


def list_part(root, name, kind):
    cache = PartCache(SystemFolder(bytes(root / name), kind))
    return ListedPart(cache, cache.renew(SystemPackages(str(root)), lambda _: lambda _: None))


def list_names(part, kind=EntryKind.FILE):
    return {os.fsdecode(entry.path) for entry in part.entries if entry.kind is kind}


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))  # any other closed folder would keep all at home
    umask = os.umask(0o022)
    yield tmp_path / "root"
    os.umask(umask)


class GreedySeller(SellerLink):
    """Asks for every index of every listing, and for some that no listing has."""

    def __init__(self, parts, **_):
        self.parts = parts
        self.supplies = []
        self.is_asked = threading.Event()
        self.has_all = threading.Event()

    def ask_all(self, requests, response_type):
        for request in requests:
            if response_type is Done:
                self.supplies.append(messages.decode(request, Supply))
                yield Done()
            elif self.is_asked.is_set():
                self.has_all.wait(30)
                yield Reads(1)
            else:
                self.is_asked.set()
                ids = [bytes(24), *(part.id for part in self.parts)]
                yield Reads(
                    1, tuple(SystemFileIndex(x, index) for x in ids for index in range(100))
                )


def test_a_seller_that_asks_for_everything_gets_no_secret(root, monkeypatch):
    public = {"usr/bin/tool": "a tool", "usr/local/bin/mine": "my tool", "etc/tool.conf": "plain"}
    late = dict.fromkeys(("usr/share/link", "usr/share/edit", "usr/lib/folder/a"), "x" * len(TOKEN))
    late["usr/share/closed"] = "closed later"
    write(root, public | {name: text.replace("x", name[-1]) for name, text in late.items()})
    planted = ["etc/environment", "etc/edited.conf", "usr/local/bin/deploy", "usr/share/token"]
    planted += ["usr/local/etc/a", "usr/local/src/a", "usr/src/a", "home/ann/a", "var/lib/db/a"]
    write(root, dict.fromkeys(planted, TOKEN))
    write(root, {"usr/local/share/a.ini": PASSWORD, "usr/local/share/.ssh/config": "Host secret"})
    write(root, {"usr/share/private": "secret", "etc/private.conf": "secret"}, 0o600)
    write(root, {"usr/share/closed-folder/a": "secret"})
    (root / "usr/share/closed-folder").chmod(0o700)
    (root / "usr/share/to-file").symlink_to(root / "etc/environment")
    (root / "usr/local/to-folder").symlink_to(root / "home/ann")
    (root / "etc/to-file").symlink_to(root / "home/ann/a")
    settings = {"tool": "plain", "edited": "as shipped", "private": "secret"}
    status = "".join(f" /etc/{name}.conf {md5(text)}\n" for name, text in settings.items())
    owned = "/usr/bin/tool\n/usr/share/private\n/usr/share/closed-folder/a\n"
    write(root, {"var/lib/dpkg/status": status, "var/lib/dpkg/info/a.list": owned})
    kinds = {"usr": "packaged", "etc": "settings", "var": "state", "usr/local": "installation"}
    monkeypatch.setattr("econode.exec.system.parts.LOCAL", bytes(root / "usr/local"))
    parts = [list_part(root, name, PartKind(kind)) for name, kind in kinds.items()]

    (root / "usr/share/link").unlink()
    (root / "usr/share/link").symlink_to(root / "home/ann/a")
    (root / "usr/share/edit").write_text(TOKEN)
    (root / "usr/share/closed").chmod(0o600)
    shutil.rmtree(root / "usr/lib/folder")
    (root / "usr/lib/folder").symlink_to(root / "home/ann")
    seller = GreedySeller(parts)
    monkeypatch.setattr("econode.exec.pack.system_supply.replace", lambda seller, **_: seller)
    supplier = SystemSupplier(seller, parts, None)
    supplier.start()
    listed = sum(bool(entry.recipe) for part in parts for entry in part.entries)
    wait_until(
        lambda: sum(len(x.blocks) + len(x.changed) for x in seller.supplies) == listed, "all", 30
    )
    supplier.stop()
    seller.has_all.set()
    got = {block.data.decode() for supply in seller.supplies for block in supply.blocks}
    assert got == {*public.values(), status}
    assert sum(len(supply.changed) for supply in seller.supplies) == len(late)
    assert parts[1].summary.stayed == [b"edited.conf", b"to-file"]
    links = {x.content for x in parts[1].entries if x.kind is EntryKind.LINK}
    assert links == {b"/proc/self/mounts", b"/run/container/stayed/0", b"/run/container/stayed/1"}


def test_a_librarys_code_goes_and_the_owner_can_send_more(root, monkeypatch):
    monkeypatch.setenv("LAB_TOKEN", "correct-horse-battery")
    goes = dict.fromkeys(("lib/python3.12/secrets.py", "lib/node_modules/a/README.md"), PASSWORD)
    goes |= {"lib/a.so": f"\x7fELF {PASSWORD}", "lib/a.rlib": f"!<arch>\n {TOKEN}"}
    goes |= {"lib/node_modules/.bin/a": "x", "include/credentials/a.h": "x", ".keep": ""}
    goes["lib/cacert.pem"] = "-----BEGIN CERTIFICATE-----\n"
    goes |= {"lib/stubs/libcuda.so": "stub", "forced/key.txt": TOKEN}
    goes["forced/.econodeignore"] = "!key.txt\n"
    stays = {
        "bin/login.py": PASSWORD,
        "lib/key.py": TOKEN,
        "lib/ruby/key.rb": TOKEN,
        "lib/login.py": PASSWORD,
        "lib/c.so": f"\x7fELF\0{TOKEN}\0",
        "lib/b.so": "\x7fELFcorrect-horse-battery",
    }
    stays |= {"run.sh": PASSWORD, ".env": "A=1", "utf16.txt": TOKEN.encode("utf-16")}
    starts = (b"\0\0\0\x18", b"\x01\0\x02\0", b"\xff\xfe")  # as UTF-32 and UTF-16 begin
    stays |= {f"{x.hex()}.dat": x + b"\0" + TOKEN.encode() + b"\0" for x in starts}
    stays["lib/__pycache__/key.cpython-312.pyc"] = "compiled"
    unlisted = dict.fromkeys(("lib/libcuda.so.1", "bin/nvidia-smi", ".git/config"), "x")
    unlisted |= dict.fromkeys(("lib/python3.12/site-packages/a.py", "env/pyvenv.cfg"), "x")
    write(root / "tool", goes | stays | unlisted)
    part = list_part(root, "tool", PartKind.INSTALLATION)
    assert list_names(part) == goes.keys()
    assert set(map(os.fsdecode, part.summary.withheld)) == stays.keys()


def test_what_a_project_keeps_at_home_stays_in_an_installation(root, tmp_path):
    names = "master.key api.token password.txt credentials secrets.yaml secrets.py .settings"
    names += " secrets/database .config/tool/hosts"
    secret = dict.fromkeys(names.split(), "plain")
    secret |= dict.fromkeys(("terraform.tfvars", "lib/db.py", "README.md"), PASSWORD)
    secret["pip.conf"] = "index-url = https://TrkWmzQp481q@pypi.lab/simple"
    secret["bin/copy"] = f"{SCRIPT}sshpass -p sunshine scp a b:"
    trip = Trip(tmp_path)
    for top in (root / "tool", trip.home):
        write(top, secret | {"bin/tool": SCRIPT})
    assert list_names(list_part(root, "tool", PartKind.INSTALLATION)) == {"bin/tool"}
    assert secret.keys().isdisjoint(trip.list_sent())


def test_a_packages_file_goes_only_while_it_is_unchanged(root):
    shipped = dict.fromkeys(("usr/share/a/sample.key", "usr/share/a/b", "usr/lib/ruby/c.rb"), TOKEN)
    edited = {"usr/share/a/b": f"{TOKEN}\n", "usr/lib/ruby/c.rb": PASSWORD}
    sums = "".join(f"{md5(text)}  {name}\n" for name, text in shipped.items())
    write(root, shipped | edited | {"var/lib/dpkg/info/a.md5sums": sums})
    site = root / "usr/lib/python3/dist-packages"
    write(site, {"same.py": TOKEN, "edited.py": PASSWORD, "own.py": PASSWORD})
    write(site, record("a", {"same.py": TOKEN, "edited.py": ""}))
    write(site, record("own", {"own.py": PASSWORD}, is_own=True))
    withheld = list_part(root, "usr", PartKind.PACKAGED).summary.withheld
    assert set(map(os.path.basename, withheld)) == {b"b", b"c.rb", b"edited.py", b"own.py"}


BARRIERS = {
    "closed top": lambda root: (root / "work/tool").chmod(0o700),
    "closed above": lambda root: (root / "work").chmod(0o750),
    "closed within": lambda root: (root / "work/tool/lib").chmod(0o700),
    "ignored top": lambda root: write(root, {".econodeignore": "tool/"}),
    "ignored above": lambda root: write(root, {"work/.econodeignore": "/tool/lib/*.csv"}),
    "ignored within": lambda root: write(root, {"work/tool/.econodeignore": "*.csv"}),
}


@pytest.mark.parametrize("barrier", BARRIERS)
def test_closed_folders_and_ignore_files_hold_from_the_next_run(root, barrier):
    write(root, {"work/tool/lib/salaries.csv": "ann,72000"})

    def list_settled():
        part = list_part(root, "work/tool", PartKind.INSTALLATION)
        return part if part.cache.find_current() == part.summary else None

    wait_until(list_settled, "a listing whose files are not brand new", 30)
    before = list_settled()
    assert list_names(before) == {"lib/salaries.csv"}
    BARRIERS[barrier](root)
    assert PartCache(before.cache.part).find_current() is None
    after = list_part(root, "work/tool", PartKind.INSTALLATION)
    assert "lib/salaries.csv" not in list_names(after)
    assert after.summary.private or after.summary.ignored


def test_a_folder_that_tools_close_keeps_no_installation_at_home(root, tmp_path):
    write(tmp_path, {".local/share/tool/bin/tool": SCRIPT})
    for name in (".local", ".local/share"):
        (tmp_path / name).chmod(0o700)
    assert list_names(list_part(tmp_path, ".local/share/tool", PartKind.INSTALLATION))


@pytest.mark.parametrize("manager", ["dpkg", "ucf", "pacman", "rpm"])
def test_only_a_packages_unmodified_settings_go(root, manager, monkeypatch):
    write(root, {"etc/a b/same": "text", "etc/edited": "mine", "etc/own": "text"})
    names = "/etc/a b/same", "/etc/edited"
    if manager == "dpkg":
        write(root, {"var/lib/dpkg/status": "".join(f" {x} {md5('text')}\n" for x in names)})
    elif manager == "ucf":
        write(root, {"var/lib/ucf/hashfile": "".join(f"{md5('text')}  {x}\n" for x in names)})
    sha256 = hashlib.sha256(b"text").hexdigest()
    if manager == "pacman":
        lines = (
            f".{x.replace(' ', chr(92) + '040')} size=4 sha256digest={sha256}\n" for x in names
        )
        write(root, {"var/lib/pacman/local/a/mtree": gzip.compress("".join(lines).encode())})
    elif manager == "rpm":
        answer = "".join(f"echo '{sha256} {x}'\n" for x in names)
        write(root, {"bin/rpm": f"{SCRIPT}echo ' /etc'\n{answer}", "var/lib/rpm/a": ""}, 0o755)
        monkeypatch.setattr(os, "defpath", str(root / "bin"))
    part = list_part(root, "etc", PartKind.SETTINGS)
    assert (list_names(part), part.summary.stayed) == ({"a b/same"}, [b"edited", b"own"])


CHANGES = {
    "overwritten": lambda top: (top / "a/file").write_text("TEXT"),
    "added": lambda top: (top / "a/new").touch(),
    "removed": lambda top: (top / "a/file").unlink(),
    "closed": lambda top: (top / "a").chmod(0o700),
    "relinked": lambda top: ((top / "link").unlink(), (top / "link").symlink_to("b")),
    "opened": lambda top: (top / "private").chmod(0o644),
}


@pytest.mark.parametrize("files_per_process", [1, 10_000])
@pytest.mark.parametrize("change", CHANGES)
def test_any_change_is_noticed_before_a_run(root, change, files_per_process, monkeypatch):
    monkeypatch.setattr(listings, "_FILES_PER_PROCESS", files_per_process)
    write(root / "usr", {"a/file": "text", "b/large": bytes(BLOCK_BYTES + 1)})
    write(root / "usr", {"private": "text"}, 0o600)
    (root / "usr/link").symlink_to("a")

    def list_settled():
        part = list_part(root, "usr", PartKind.PACKAGED)
        return part if part.cache.find_current() == part.summary else None

    wait_until(list_settled, "a listing whose files are not brand new", 30)
    before = list_settled()
    CHANGES[change](root / "usr")
    assert before.cache.find_current() is None
    assert list_part(root, "usr", PartKind.PACKAGED).id != before.id


def test_only_a_programs_own_folder_is_an_installation(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(home := tmp_path / "ann"))
    monkeypatch.setattr("econode.exec.system.installations.LOCAL", bytes(tmp_path / "absent"))
    folders = ["bin", ".local/bin", ".cargo/bin", ".config/tool", "go/bin", "work/tool/bin"]
    folders += [".nvm/versions/node/v20/bin", ".local/share/pnpm", "julia-1.10/bin"]
    never = ["", "venv/bin", ".pyenv/shims", ".pyenv/bin", "project/bin"]
    write(home, {f"{x}/run".lstrip("/"): SCRIPT for x in (*folders, *never)}, 0o755)
    write(home, {".cargo/bin/rustup": SCRIPT, ".local/lib/node_modules/@a/b/cli.js": SCRIPT}, 0o755)
    others = ".cargo/lib/a .nvm/versions/node/v20/lib/a julia-1.10/lib/a work/tool/lib/a lib/a"
    others += " work/tool/.git/HEAD venv/pyvenv.cfg .rustup/toolchains/a notes/a"
    write(home, dict.fromkeys(others.split(), "text"))
    (home / ".local/bin/b").symlink_to("../lib/node_modules/@a/b/cli.js")
    (home / ".local/bin/of-pipx").symlink_to(home / "venv/bin/run")
    (home / "julia").symlink_to("julia-1.10")
    search_path = [*folders[:-1], "julia/bin", *never, "notes", "absent"]
    variables = {"PATH": ":".join([*(str(home / x) for x in search_path), ".", "/usr/bin"])}
    installations = Installations(variables, bytes(home / "project"))
    parts = installations.list_parts()
    found = {os.path.relpath(os.fsdecode(x.top), home): x.kind for x in parts}
    whole = (
        ".nvm/versions/node/v20 .local/share/pnpm julia-1.10 .rustup .local/lib/node_modules/@a/b"
    )
    expected = dict.fromkeys(folders[:6], PartKind.PROGRAMS)
    assert found == expected | dict.fromkeys(whole.split(), PartKind.INSTALLATION)
    assert installations.list_variables(parts) == {
        "PATH": ":".join([*(str(home / x) for x in search_path[:9]), "/usr/bin", "/bin"]),
        "RUSTUP_HOME": str(home / ".rustup"),
    }


@pytest.mark.parametrize("real", ["disk/me/dotlocal", "ann/dotfiles/.local"])
def test_a_shared_folder_behind_a_link_is_no_installation(tmp_path, monkeypatch, real):
    monkeypatch.setenv("HOME", str(home := tmp_path / "ann"))
    write(tmp_path / real, {"bin/tool": SCRIPT, "share/diary.txt": "private"}, 0o755)
    home.mkdir(exist_ok=True)
    (home / ".local").symlink_to(tmp_path / real)
    parts = Installations({"PATH": f"{home}/.local/bin"}, b"/project").list_parts()
    assert [x.name for x in parts if x.top != b"/usr/local"] == [bytes(tmp_path / real / "bin/*")]


def test_a_secret_variable_that_is_newer_than_the_listing_counts(root, monkeypatch):
    write(root / "tool", {"notes": "it is correct-horse-battery"})
    before = list_part(root, "tool", PartKind.INSTALLATION)
    assert before.read_block(0, 0)
    monkeypatch.setenv("LAB_TOKEN", "correct-horse-battery")
    after = ListedPart(before.cache, before.summary)
    assert after.read_block(0, 0) is None
    after.distrust(0)
    assert list_part(root, "tool", PartKind.INSTALLATION).summary.withheld == [b"notes"]


def test_of_a_shared_folder_only_the_programs_go(root):
    write(root / "bin", {"tool": SCRIPT, "notes.txt": "private", "folder/tool": SCRIPT}, 0o755)
    assert list_names(list_part(root, "bin", PartKind.PROGRAMS)) == {"tool"}


def test_openssls_headers_and_tcls_modules_are_no_secrets(root):
    files = {
        "include/openssl/x509v3.h": "#define sk_ASIdOrRange_new_null(sk) OPENSSL_sk_num(sk)\n",
        "lib/tcl8/8.6/http-2.9.8.tm": "# http://jschmoe:xyzzy@www.bogus.net:8000/foo\n",
    }
    write(root / "opt/tool", files)
    assert list_names(list_part(root, "opt/tool", PartKind.INSTALLATION)) == set(files)


def test_a_file_that_no_seller_takes_is_refused_before_it_is_read(root):
    write(root, {"opt/tool/model.bin": ""})
    os.truncate(root / "opt/tool/model.bin", 65 << 30)
    cache = PartCache(SystemFolder(bytes(root / "opt/tool"), PartKind.INSTALLATION))
    with pytest.raises(Problem, match="at most 64 GiB"):
        cache.renew(SystemPackages(str(root)), lambda _: pytest.fail("it is being read"))
    write(root, {"opt/tool/.econodeignore": "model.bin"})
    assert "model.bin" not in list_names(list_part(root, "opt/tool", PartKind.INSTALLATION))
