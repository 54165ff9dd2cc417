"""The buyer flattens an image by the specification, and refuses hostile ones before they go."""

import gzip
import json
import lzma
import os
import shutil
import subprocess
import tarfile
from contextlib import closing

import pytest
import zstandard

from econode.exec.describe.docker_line import refuse_docker_run
from econode.exec.describe.image_source import JobImage
from econode.exec.describe.options import Options
from econode.exec.folders.scope import Extra, ExtraKind, Scope
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.scanning import scan_project
from econode.exec.formats.manifest import EntryKind
from econode.exec.formats.messages import Done
from econode.exec.images import unpacking
from econode.exec.pack.image import pack_image, settle_image
from econode.exec.place.candidates import Candidate
from econode.exec.place.vetting import vet_room
from econode.machine.platforms import MACHINE
from econode.problem import Problem
from econode.project.target import TargetPlatform
from tests.exec.trips import Screen, Trip, shell
from tests.sandbox.containers.images import (
    ARCHITECTURE,
    link,
    list_parts,
    make_layer,
    write_layout,
    write_parts,
)

FOLDER = {"type": tarfile.DIRTYPE}
BASE = make_layer(
    ("usr/bin/a", b"1"), ("bin", link("usr/bin")), ("d/old", b"2"), ("d/e/old", b"3"), ("f", b"4")
)
BEFORE = {"usr/bin/a": b"1", "bin": "usr/bin", "d/old": b"2", "d/e/old": b"3", "f": b"4"}


def hard(target):
    return {"type": tarfile.LNKTYPE, "linkname": target}


def open_packer(image, screen, **changes):
    return closing(JobImage(Options(image=str(image), **{"argv": ["sh"]} | changes), screen))


def pack(image, screen=None, machine="", **options):
    """Detached, so that the tree goes among the included files."""
    options = {"is_detached": True} | options
    screen = screen or Screen()
    seller = Candidate(None, None, "sh", Done(), TargetPlatform(machine), None, False)
    with open_packer(image, screen, **options) as opened:
        return pack_image(opened._options, screen, opened, seller)


def name_extra(image):
    return Extra(ExtraKind.IMAGE, os.fsencode(image.source.name))


def read_files(environment):
    def read(path, entry):
        if entry.kind is EntryKind.LINK:
            return entry.content.decode()
        with open(environment.locations.get(path, os.devnull), "rb") as file:
            return file.read()

    entries = environment.entries.items()
    return {x[7:].decode(): read(x, y) for x, y in entries if y.kind is not EntryKind.FOLDER}


@pytest.mark.parametrize(
    ("members", "added", "removed"),
    [
        ([(".wh.f", b""), (".wh.d", b""), (".wh.absent", b"")], {}, "f d/old d/e/old"),
        ([("d/e/new", b"5"), ("d/.wh..wh..opq", b"")], {"d/e/new": b"5"}, "d/old d/e/old"),
        ([("f", b"5"), (".wh.f", b"")], {"f": b"5"}, ""),
        ([("d", b"5"), ("f", FOLDER)], {"d": b"5"}, "f d/old d/e/old"),
        ([("./bin/b", b"5"), ("/bin/.wh.a", b"")], {"usr/bin/b": b"5"}, "usr/bin/a"),
        ([("bin", FOLDER), ("bin/b", b"5")], {"bin/b": b"5"}, "bin"),
        ([("g", hard("f")), ("d/g", hard("bin/a"))], {"g": "f", "d/g": b"1"}, ""),
        ([("g", hard("f")), ("f", b"5")], {"g": b"4", "f": b"5"}, ""),
        ([("up", link("../../..")), ("up/g", b"5")], {"up": "../../..", "g": b"5"}, ""),
        ([("f", {"type": tarfile.CHRTYPE}), ("p", {"type": tarfile.FIFOTYPE})], {}, "f"),
        ([(".wh..", b""), (".wh...", b"")], {}, ""),
    ],
)
def test_a_layer_changes_those_below_it(tmp_path, members, added, removed):
    environment = pack(write_layout(tmp_path / "image", BASE, make_layer(*members)))
    kept = {path: value for path, value in BEFORE.items() if path not in removed.split()}
    assert read_files(environment) == kept | added
    stored = {x.read_bytes() for x in tmp_path.glob("cache/images/*/[0-9]*")}
    assert stored == {x for x in (kept | added).values() if isinstance(x, bytes)}


def test_a_link_leads_no_write_out_and_no_file_stays_setuid(tmp_path):
    layer = make_layer(("out", link(str(tmp_path))), ("out/x", b"1"), ("su", {"mode": 0o6755}))
    environment = pack(write_layout(tmp_path / "image", layer))
    assert not (tmp_path / "x").exists()
    assert read_files(environment)[f"{tmp_path}/x"[1:]] == b"1"
    assert environment.entries[b".image/su"].mode == 0o755


@pytest.mark.parametrize(
    ("layer", "cause"),
    [
        (lambda: make_layer(("../x", b"1")), "leads out"),
        (lambda: make_layer(("x", hard("/etc/passwd"))), "leads to no file"),
        (lambda: make_layer(("x", link("x")), ("x/y", b"")), "have no end"),
        (lambda: make_layer(("x" * 40_000, b"")), "header is too long"),
        (lambda: make_layer(("x", bytes(3 << 20))), "100 times"),
        (lambda: make_layer(("x", b"1")) + bytes(3 << 20), "100 times"),
        (lambda: make_layer(("x", bytes(9**6)), *((f"{n}/x", hard("x")) for n in "abc")), "100 ti"),
        (lambda: make_layer(("x", b"1" * 999))[:600], "whole tar archive"),
        (lambda: b"not tar" * 99, "whole tar archive"),
    ],
)
def test_a_hostile_layer_is_refused_and_leaves_nothing(tmp_path, monkeypatch, layer, cause):
    monkeypatch.setattr(unpacking, "_UNSUSPICIOUS_BYTES", 1 << 20)
    with pytest.raises(Problem, match=cause):
        pack(write_layout(tmp_path / "image", layer()))
    assert not list(tmp_path.glob("cache/images/*"))


@pytest.mark.parametrize(("limit", "cause"), [("IMAGE_BYTES_MAX", " GB"), ("ENTRIES_MAX", "files")])
def test_a_large_image_is_refused(tmp_path, monkeypatch, limit, cause):
    monkeypatch.setattr(unpacking, limit, 3)
    with pytest.raises(Problem, match=f"more than .*{cause}"):
        pack(write_layout(tmp_path / "image", BASE))


def test_a_replaced_layer_is_noticed(tmp_path):
    parts = list_parts([("a", "amd64", [BASE], {})], lambda _: make_layer(("f", b"5")))
    with pytest.raises(Problem, match="is damaged"):
        pack(write_parts(tmp_path / "image", parts))


@pytest.mark.parametrize("compress", [bytes, gzip.compress, zstandard.compress])
def test_an_archive_is_chosen_from_by_tag_and_processor(tmp_path, compress):
    wanted = [("one", "amd64"), ("one", "arm64"), ("two", "amd64")]
    images = [(*x, [make_layer(("f", "".join(x).encode()))], {}) for x in wanted]
    archive = tmp_path / "images.tar"
    archive.write_bytes(compress(make_layer(*list_parts(images, compress).items())))
    assert read_files(pack(f"{archive}:one", machine="aarch64")) == {"f": b"onearm64"}
    assert read_files(pack(f"{archive}:two", machine="x86_64")) == {"f": b"twoamd64"}
    for name, machine, cause in [
        (archive, "x86_64", "several images"),
        (f"{archive}:three", "", "no image three"),
        (f"{archive}:two", "aarch64", "linux on x86_64, and not for Linux on aarch64"),
        (f"{archive}.gz", "", "neither an archive nor"),
    ]:
        with pytest.raises(Problem, match=cause):
            pack(name, machine=machine)


def test_an_image_is_read_once_and_replaces_its_earlier_version(tmp_path):
    screen = Screen()
    for text in (b"1", b"2"):
        image = write_layout(tmp_path / "image", make_layer(("f", text)))
        assert read_files(pack(image, screen)) == read_files(pack(image, screen)) == {"f": text}
        assert screen.read().count("reading the image") == 1
    assert len(list(tmp_path.glob("cache/images/*"))) == 1


@pytest.mark.full
def test_podman_and_its_archives_give_the_same_tree(tmp_path, monkeypatch):
    if not shutil.which("podman"):
        pytest.skip("this system lacks the program podman")
    settings = f'[storage]\ndriver = "vfs"\ngraphroot = "{tmp_path}/g"\nrunroot = "{tmp_path}/r"\n'
    (tmp_path / "storage.conf").write_text(settings)
    monkeypatch.setenv("CONTAINERS_STORAGE_CONF", str(tmp_path / "storage.conf"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/no-engine")
    write_layout(tmp_path / "made", BASE, make_layer((".wh.f", b"")), Env=["A=b"])
    script = """podman tag $(podman pull -q oci:made) study; podman save -qo docker.tar study
    podman save --format oci-archive -qo oci.tar study
    podman save --format oci-dir -qo oci study"""
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    for name in ("study", tmp_path / "docker.tar", tmp_path / "oci.tar", tmp_path / "oci"):
        environment = pack(name)
        assert (read_files(environment) | {"f": b"4"}, environment.variables) == (
            BEFORE,
            {"A": "b"},
        )
    with pytest.raises(Problem, match=r"podman says: .*absent"):
        pack("absent")


def test_secrets_stay_and_are_named(tmp_path):
    public = {"PATH": f"/usr/{'a1' * 16}/bin:" * 30 + ".", "GPG_KEY": "A0" * 20, "USE_AUTH": "1"}
    public |= {"PYTHON_SHA256": "a0" * 32, "TOKEN_FILE": "/run/token"}
    private = {"HF_TOKEN": "abc", "DATABASE": "postgres://ann:pw@db/x", "X": "/q7" + "a1B" * 12}
    private["COMMIT_TOKEN"] = "a0" * 20
    files = ("root/.ssh/config", "home/ann/.netrc", "app/.env", "app/.git/x", "app/secrets.yaml")
    files += ("app/run.py", "app/secrets.py", "usr/test/id_rsa")
    image = write_layout(
        tmp_path / "image",
        make_layer(*((name, b"x") for name in files)),
        Env=["HOME=/root", *map("=".join, (public | private).items())],
        WorkingDir="/app",
        Entrypoint=["python", "run.py", "-v"],
    )
    environment = pack(image, screen := Screen())
    assert (environment.variables, set(read_files(environment))) == (public, set(files[5:]))
    assert environment.entry_point == ("python", "/app/run.py", "-v")
    assert "secrets: COMMIT_TOKEN, DATABASE, HF_TOKEN, X." in (text := screen.read())
    assert "secrets: /root/.ssh, /home/ann/.netrc, /app/.env" in text


@pytest.mark.parametrize("name", ["image", "image.tar:latest"])
def test_an_image_in_the_project_does_not_go_with_it(tmp_path, name):
    trip = Trip(tmp_path, "echo 1 >a.txt")
    write_layout(trip.home / "image", BASE)
    shell(trip.home, "tar -C image -cf image.tar .")
    with open_packer(trip.home / name, Screen()) as packer:
        scope = Scope(bytes(trip.home), bytes(trip.home), frozenset([name_extra(packer)]))
    scan = scan_project(trip.open_project(scope.root), scope)
    tops = {path.split(b"/")[0].decode() for path in scan.entries}
    assert tops == {"a.txt"}
    assert scan.wanted.keys() == {b"image", b"image.tar"} - {name.partition(":")[0].encode()}


def test_each_image_and_each_seller_needs_its_own_yes(tmp_path):
    (tmp_path / "project").mkdir()
    one, two = (write_layout(tmp_path / name, BASE) for name in "ab")

    def settle(image, seller, answer, token=""):
        (screen := Screen()).answer = answer
        (consent := FolderConsent(bytes(tmp_path / "project"))).token = token
        with open_packer(image, screen) as packer:
            settle_image(
                screen, consent, packer._options.is_confirmed, packer, {seller: seller}, ""
            )
            assert name_extra(packer) in consent.find_scope([seller]).extras
        return len(screen.questions)

    assert settle(one, "bob", "y", token="t") == 1
    for answer in (None, "n"):
        with pytest.raises(Problem, match="the image was not sent"):
            settle(one, "bob", answer)
    asked = [(one, "bob"), (one, "bob"), (one, "cy"), (two, "bob")]
    assert [settle(*pair, "y") for pair in asked] == [1, 0, 1, 1]


@pytest.mark.parametrize(
    ("typed", "line"),
    [
        ("--rm -i -v @:/data tex pdflatex /data/a.tex", "--image tex -- pdflatex @/a.tex"),
        ("-it -w /src -v@:/src:ro -e A=/src/b gcc", "--image gcc --tty --env A=@/b"),
        ("-p 127.0.0.1:80:8080 --gpus=all -u 5 x", "--image x --port 80:8080 --gpus 1"),
        ("--mount type=bind,src=/big,dst=/d x ls /d", "--image x --include /big -- ls /big"),
        ("--entrypoint sh x -c a", "--image x --entrypoint sh -- -c a"),
        ("--network host x", "--image x (that has nothing for --network)"),
    ],
)
def test_docker_run_is_translated(tmp_path, monkeypatch, typed, line):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(Problem) as raised:
        refuse_docker_run(["docker", "run", *typed.replace("@", str(tmp_path)).split()])
    assert raised.value.remedy.endswith(f": econode exec {line}".replace("@", str(tmp_path)))


def save_archive(parts, pack=bytes):
    return pack(make_layer(*parts.items()))


SIF = b"#!/usr/bin/env run-singularity\n\0SIF_MAGIC\0" + bytes(100)
ARCHIVES = {
    "docker": save_archive({"a" * 64 + "/VERSION": b"1.0"}),
    "podman": save_archive({"a" * 64 + ".tar": BASE}, gzip.compress),
    "oci": save_archive(list_parts([("a", "amd64", [BASE], {})]), zstandard.compress),
    "list first": save_archive({"manifest.json": b'[{"Layers": []}]'}, gzip.compress),
    "crane": save_archive({"sha256:" + "a" * 64: os.urandom(300_000)}),
    "xz": save_archive({"a" * 64 + ".tar.gz": os.urandom(300_000)}, lzma.compress),
    "sif": SIF,
}


@pytest.mark.parametrize("kind", ARCHIVES)
def test_an_image_in_a_project_goes_only_after_its_own_yes(tmp_path, kind):
    trip = Trip(tmp_path)
    (trip.home / "study.bin").write_bytes(ARCHIVES[kind])
    (trip.home / "data.tgz").write_bytes(save_archive({"manifest.json": b"{}"}, gzip.compress))
    root = bytes(trip.home)

    def scan(*extras):
        return scan_project(trip.open_project(root), Scope(root, root, frozenset(extras)))

    wanted = scan().wanted[b"study.bin"]
    included = Extra(ExtraKind.INCLUDE, root + b"/study.bin")
    for extras in ((), (wanted,), (), (included,), ()):  # the index must not let it pass later
        assert scan(*extras).entries.keys() == {b"data.tgz", *[b"study.bin"] * len(extras)}


def test_the_runs_own_image_stays_though_the_index_calls_it_plain(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.exec.folders.project.is_settled", lambda *_: True)
    trip = Trip(tmp_path)
    (trip.home / "odd.tar").write_bytes(save_archive({"layer": BASE}))
    root = bytes(trip.home)
    project = trip.open_project(root)
    assert b"odd.tar" in scan_project(project, Scope(root, root)).entries
    used = frozenset([Extra(ExtraKind.IMAGE, root + b"/odd.tar")])
    assert not scan_project(project, Scope(root, root, used)).entries


def test_a_sif_file_gets_a_way_to_convert_it(tmp_path):
    (tmp_path / "a.sif").write_bytes(SIF)
    with pytest.raises(Problem, match="it is a SIF file") as raised:
        pack(tmp_path / "a.sif")
    assert "apptainer build --sandbox" in raised.value.remedy


def test_tools_credentials_stay_below_each_home_and_plain_settings_go(tmp_path):
    stay = {"root/.cache/huggingface/token": b"x", "home/ann/.config/gh/hosts.yml": b"x"}
    stay |= {"srv/app/.git-credentials": b"x", "home/ann/.npmrc": b"//r/:_authToken=abc"}
    stay["root/.pip/pip.conf"] = b"index-url = https://ann:pw@localhost/simple"
    stay["root/.bundle/config"] = b'---\nBUNDLE_GEMS__LOCALHOST: "ann:pw"'
    stay |= {"root/.curlrc": b'user = "ann:pw"', "root/.yarnrc": b'"//r/:_authToken" "abc"'}
    stay[".cache/huggingface/token"] = b"x"  # of a user whose home is /
    go = {"root/.npmrc": b"fund=false", "home/ann/.config/pip/pip.conf": b"timeout = 60"}
    go |= {"root/.cache/huggingface/hub/a": b"x", "usr/lib/test/.config/gh/hosts.yml": b"x"}
    go["home/ann/.bundle/config"] = b'BUNDLE_MIRROR__ALL: "http://localhost:80"'
    variables = ["MAX_TOKENS=512", "DB_PASSWORD=1234", "API_TOKEN=1234", "HOME=/srv/app"]
    environment = pack(write_layout(tmp_path, make_layer(*(stay | go).items()), Env=variables))
    assert read_files(environment) == go
    assert environment.variables == {"MAX_TOKENS": "512"}


USERS = b"root:x:0:0:root:/root:/bin/bash\nnode:x:1000:1000::/home/node:/bin/sh\nbroken\n"
USERS += b"jovyan:x:1001:100::/home/jovyan:/bin/bash\n"


@pytest.mark.parametrize(
    ("user", "expected"),
    [
        ("", ("root", 1000, 1000, "/root")),
        ("0:users", ("root", 1000, 100, "/root")),
        ("jovyan", ("jovyan", 1001, 100, "/home/jovyan")),
        ("1001:7", ("jovyan", 1001, 7, "/home/jovyan")),
        ("4321", ("econode", 4321, 0, "/")),
    ],
)
def test_the_account_is_that_of_the_images_user(tmp_path, user, expected):
    layer = make_layer(("etc/passwd", USERS), ("etc/group", b"root:x:0:\nusers:x:100:\n"))
    account = pack(write_layout(tmp_path, layer, User=user)).account
    assert (account.name, account.uid, account.gid, account.home) == expected
    rows = [line.split(":") for line in account.users.decode().splitlines()]
    assert next(row[0] for row in rows if row[2] == str(account.uid)) == account.name
    assert {"root", "node", "jovyan"} <= {row[0] for row in rows}


def test_a_user_that_the_image_lacks_is_refused(tmp_path):
    with pytest.raises(Problem, match="it has no user 'ann'"):
        pack(write_layout(tmp_path, BASE, User="ann"))


@pytest.mark.parametrize(
    ("settings", "typed", "expected"),
    [
        ({"Entrypoint": [""], "Cmd": ["a"]}, None, ["a"]),
        ({"Entrypoint": ["./start"], "Cmd": ["app.py"]}, None, ["/app/start", "/app/app.py"]),
        ({"Entrypoint": ["./start"], "Cmd": ["app.py"]}, "./start", ["./start"]),
        (
            {"Cmd": ["sh", "-c", 'cat app.py "a app.py b" && cd /srv && cat app.py']},
            None,
            ["sh", "-c", 'cat /app/app.py "a app.py b" && cd /srv && cat app.py'],
        ),
        (
            {"Cmd": ["/bin/sh", "-c", "start app.py 'app.py' >app.py; ./start"]},
            None,
            ["/bin/sh", "-c", "start /app/app.py 'app.py' >app.py; /app/start"],
        ),
    ],
)
def test_the_images_own_command_finds_its_files(tmp_path, settings, typed, expected):
    layer = make_layer(("srv/app.py", b"1"), ("srv/start", link("app.py")), ("app", link("srv")))
    image = write_layout(tmp_path, layer, WorkingDir="/app", **settings)
    with open_packer(image, screen := Screen(), argv=[], entry_point=typed) as packer:
        assert packer.add_own_command().argv == expected
        packer.open(MACHINE)
    assert screen.read().count("reading the image") == 1


@pytest.mark.parametrize(
    ("program", "value"), [("tini", "1"), ("/sbin/tini-static", "1"), ("/start", None)]
)
def test_tini_is_told_that_it_is_not_the_first_process(tmp_path, program, value):
    image = write_layout(tmp_path / "image", make_layer(("a", b"a")), Entrypoint=[program, "--"])
    assert pack(image).variables.get("TINI_SUBREAPER") == value


def test_an_image_that_cannot_fit_is_refused_before_it_is_read(tmp_path):
    image = write_layout(tmp_path, make_layer(("a", os.urandom(10_000))))
    with open_packer(image, screen := Screen()) as packer:
        options, size = packer._options, packer.source.least_bytes
    assert not vet_room(options, Done(room_bytes=9_000), size)  # only what the run reads must fit
    assert not vet_room(options, Done(room_bytes=20_000, fuse_obstacle="no device"), size)
    objection = vet_room(options, Done(room_bytes=9_000, fuse_obstacle="no device"), size)
    assert "it has room for 9.0 kB" in objection.reason
    assert "reading" not in screen.read()


@pytest.mark.parametrize("flaw", ["another platform's configuration", "the index's manifests"])
def test_an_engines_incomplete_archive_is_read(tmp_path, flaw):
    parts = list_parts([("a", ARCHITECTURE, [BASE], {}), ("a", "s390x", [BASE], {})])
    documents = {x: json.loads(y) for x, y in parts.items() if y.startswith(b"{")}
    own, other = (x for x in documents if "architecture" in documents[x])
    if flaw == "the index's manifests":
        layer = next(x for x in parts if x not in documents)
        parts["index.json"] = b'{"manifests": null}'
        parts["manifest.json"] = json.dumps([{"Config": own, "Layers": [layer]}]).encode()
    del parts[other]
    assert read_files(pack(write_parts(tmp_path, parts), machine=MACHINE)) == BEFORE
