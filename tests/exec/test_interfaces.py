"""The parts of the Python, MCP and HTTP interfaces for commands that need no node."""

import gzip
import io
import os
import tarfile
from subprocess import PIPE

import pytest

from econode import commands
from econode.exec import routes
from econode.exec.describe.interfaces import word_text
from econode.exec.describe.option import Interface
from econode.exec.formats.manifest import split_keys
from econode.exec.formats.messages import LOG_HEAD
from econode.gateways.mcp_command_results import KEPT_CHARS_MAX, Transcript
from econode.text.wording import flag
from node.exec.http.archives import UploadedFolder
from node.exec.http.outputs import decode_log
from node.problem import Problem
from node.routes.table import find_route
from tests.exec.trips import shell
from tests.sandbox.containers.images import make_layer


def test_the_clients_endpoints_are_harmless_routes_of_the_node():
    endpoints = [x for x in vars(routes).values() if isinstance(x, routes.NodeEndpoint)]
    assert endpoints
    for endpoint in endpoints:
        route = find_route(endpoint.method, endpoint.path)
        assert (route.response, route.repeat != "adds") == (endpoint.response, True)


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"budgte": 1}, "budgte"),
        ({"cores": 0}, "cores"),
        ({"include": "data"}, "include"),
        ({"on": ""}, "on"),
        ({"env": os.environ}, "name only"),
        ({"env": {**os.environ, "SEED": "1"}}, "name only"),
        ({"detach": True, "stdin": PIPE}, "whole input"),
    ],
)
def test_a_wrong_option_is_named(options, cause, monkeypatch):
    for name in os.environ.keys() - options.get("env", os.environ).keys():
        monkeypatch.delenv(name)
    with pytest.raises((TypeError, ValueError), match=cause):
        commands.start(["true"], **options)


@pytest.fixture
def archive(tmp_path):
    shell(tmp_path, "mkdir -p p/a; cd p; seq 99999 >a/b; ln a/b c; ln -s /etc d; tar -cf ../t .")
    return (tmp_path / "t").read_bytes()


def test_an_archives_links_are_not_followed(archive, tmp_path):
    folder = UploadedFolder(io.BytesIO(archive), {"e/f": "g"})
    contents = {x.path: b"".join(folder.read(split_keys(x.recipe))) for x in folder.entries}
    numbers = (tmp_path / "p/c").read_bytes()
    assert contents == {
        b"a": b"",
        b"a/b": numbers,
        b"c": numbers,
        b"d": b"",
        b"e": b"",
        b"e/f": b"g",
    }


@pytest.mark.parametrize("name", ["/etc/x", "../x", "d/passwd", ""])
def test_no_name_leaves_the_folder(archive, name):
    with pytest.raises(Problem, match=r"relative path|below a file or a link"):
        UploadedFolder(io.BytesIO(archive), {name: ""})


def test_an_archive_of_macos_or_with_an_empty_top_name_reads_like_a_clean_one():
    members = [("", {"type": tarfile.DIRTYPE}), ("a", b"1"), ("._a", b"\0\5\x16\7x"), ("._b", b"2")]
    folder = UploadedFolder(io.BytesIO(make_layer(*members)), {})
    assert [entry.path for entry in folder.entries] == [b"._b", b"a"]


def test_a_sparse_file_names_its_remedy(tmp_path):
    shell(tmp_path, "truncate -s 1M a; tar --sparse -cf t a")
    with pytest.raises(Problem, match="sparse") as raised:
        UploadedFolder(io.BytesIO((tmp_path / "t").read_bytes()), {})
    assert "without --sparse" in raised.value.remedy


@pytest.mark.parametrize(
    ("text", "interface", "worded"),
    [
        (flag("--with", "make", "go") + " brings", "Python", "tools=['make', 'go'] brings"),
        (flag("--with", "make", "go"), "command line", "--with make --with go"),
        (flag("--with", "make"), "HTTP", '"tools": ["make"]'),
        (
            flag("--include", "a b") + " " + flag("--root", ".."),
            "Python",
            "include=['a b'] root='..'",
        ),
        (flag("--include", "a b"), "MCP", "the owner's `econode exec --include 'a b'`"),
        ("lower " + flag("--time"), "HTTP", "lower `time_limit_s`"),
        (flag("--gpus", 0) + " declines", "MCP", '"gpus": 0 declines'),
        (flag("--no-system") + ", " + flag("--yes"), "Python", "system=False, yes=True"),
        (flag("--env", "A=VALUE"), "Python", "env={'A': 'VALUE'}"),
        ("the file --yes " + flag("--on"), "Python", "the file --yes `on`"),
    ],
)
def test_a_message_names_options_as_its_interface_does(text, interface, worded):
    assert word_text(Interface(interface), text) == worded


def test_a_cut_or_compressed_archive_is_refused(archive):
    for data in (archive[:512], archive[:99_999], gzip.compress(archive), b""):
        with pytest.raises(Problem, match="uncompressed tar"):
            UploadedFolder(io.BytesIO(data), {})


def test_a_page_of_output_ends_between_characters():
    log = b"".join(LOG_HEAD.pack(1, 1) + bytes([byte]) for byte in "aé".encode())
    first, unfinished = decode_log(log[:12], {}, is_last=False)
    second, _ = decode_log(log[12:], unfinished, is_last=True)
    assert [piece.text for piece in first + second] == ["a", "é"]


def test_an_endless_output_keeps_its_end_and_says_so():
    transcript = Transcript()
    transcript.add(b"a" * 2 * KEPT_CHARS_MAX + b"\x1b[31mend")
    text = transcript.read_new()
    assert ("job logs" in text, text[-4:], transcript.read_new()) == (True, "aend", "")
