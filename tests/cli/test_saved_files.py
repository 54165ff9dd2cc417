"""Files that people edit or bring, saved again by editors, shells and spreadsheets."""

import hashlib
import os
import stat
from types import SimpleNamespace

import pytest

from identity.cbor import encode
from node.home.folder import Home
from node.ledger.audit.proof_files import check_result
from node.problem import Problem
from node.text.files import decode_text, explain_binary
from node.text.outputs import is_replaced, write_output
from tests.cli.people import Person, run_forked

FORMS = {
    "a mark": lambda text: b"\xef\xbb\xbf" + text.encode(),
    "CR LF": lambda text: text.replace("\n", "\r\n").encode(),
    "a mark and CR LF": lambda text: b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode(),
    "UTF-16 by Notepad": lambda text: ("\ufeff" + text.replace("\n", "\r\n")).encode("utf-16-le"),
    "UTF-16, big end first": lambda text: ("\ufeff" + text).encode("utf-16-be"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-le"),
    "blanks behind it": lambda text: text.encode() + b" \n\n\t\n",
    "zeros behind it": lambda text: text.encode() + b"\0\0\0",
    "UTF-16 and a lone byte": lambda text: ("\ufeff" + text).encode("utf-16-le") + b"\n",
}


@pytest.mark.parametrize("form", FORMS)
def test_every_text_of_a_home_is_read_in_any_form(founder, form):
    known = founder.do("id")
    for name in ("config.toml", "genesis.json", "node.key", "api.token"):
        path = founder.home / name
        path.write_bytes(FORMS[form](path.read_text()))
    assert founder.do("id") == known
    assert founder.do("config", "check")["valid"]
    assert len(Home(founder.home).load_token()) == 43


@pytest.mark.parametrize("form", FORMS)
def test_a_network_is_joined_by_a_genesis_in_any_form(founder, tmp_path, form):
    file = tmp_path / "genesis.json"
    file.write_bytes(FORMS[form]((founder.home / "genesis.json").read_text()))
    joined = Person(tmp_path / "other").do("init", "--genesis", file)
    assert joined["network_id"] == founder.do("id")["network_id"]


def test_what_the_bytes_do_not_tell_is_refused_with_its_line(founder):
    config = founder.home / "config.toml"
    config.write_bytes("[agent]\n# B\u00fcro\nworkers = 2\n".encode("cp1252"))
    error = founder.fail("not-text", "config", "check")
    assert "line 2" in error["where"]
    assert "UTF-8" in error["remedy"]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("strategy = \u201ctruthful\u201d", "typographic quote"),
        ("workers\u00a0= 2", "no-break space"),
        ("enabled = True", "lower case"),
    ],
)
def test_what_a_word_processor_did_to_a_line_is_named(founder, line, cause):
    (founder.home / "config.toml").write_text(f"[agent]\n{line}\n")
    error = founder.fail("invalid-config", "config", "check")
    assert error["where"].endswith("line 2")
    assert cause in error["detail"] + error["remedy"]


def test_a_genesis_with_typographic_quotes_is_told_with_its_line(founder, tmp_path):
    text = (founder.home / "genesis.json").read_text()
    file = tmp_path / "genesis.json"
    file.write_text(text.replace('"village"', "\u201cvillage\u201d"))
    error = founder.fail("invalid-genesis", "genesis", "show", file)
    assert "line 2" in error["detail"]
    assert "typographic quote" in error["detail"]


def test_any_json_with_typographic_quotes_is_told_with_its_line(founder, tmp_path):
    file = tmp_path / "brought.json"
    file.write_text("{\n\u201cabout\u201d: 1}")
    for verb in (("proof", "verify"), ("sim", "twins", "--read")):
        home = ["--home", founder.home] if verb[0] == "proof" else []
        detail = run_forked(*verb, file, *home, "--json").document["error"]["detail"]
        assert "line 2: it holds a typographic quote" in detail, verb


def test_evidence_saved_as_text_is_told_to_be_destroyed(founder, tmp_path):
    file = tmp_path / "liar.evidence"
    file.write_text(b"\xa4\x01\x02\xff\xfe".decode(errors="replace") * 200)
    for verb in (
        *(("evidence", "verify"), ("ledger", "verify", "--light"), ("auction", "verify")),
        ("ledger", "verify"),
    ):
        assert "saved as text" in founder.run(*verb, file, "--json").out, verb
    assert "saved as text" in Person(tmp_path / "new").run("ledger", "restore", file).err


@pytest.mark.parametrize(
    "change",
    [
        lambda data: data + b"\r\n\r\n",
        lambda data: b"Proof of payment\r\n" + data,
        lambda data: b"```\n" + data + b"\n```\n",
        lambda data: data[: len(data) // 2],
        lambda data: data.hex().encode(),
    ],
    ids=["rows", "title", "fence", "cut", "hex"],
)
def test_a_binary_file_that_was_changed_is_told_as_one(founder, tmp_path, change):
    file, genesis = tmp_path / "file", founder.home / "genesis.json"
    file.write_bytes(change(encode({"proof": bytes(range(200))})))
    for verb in (
        ("ledger", "verify", "--light", file, "--genesis", genesis),
        ("auction", "verify", file, "--genesis", genesis),
    ):
        assert "changed or truncated in transit" in founder.run(*verb).err, verb


def test_what_is_no_text_is_told_by_its_line_ends_too():
    data = bytes(range(256)) * 5
    assert explain_binary(data, "cause") == "cause"
    assert "saved as text" in explain_binary(data.replace(b"\n", b"\r\n"), "cause")


def test_a_sealed_key_opens_with_a_pass_phrase_from_a_saved_file(person):
    person.do("init", "--seal", ECONODE_PASSPHRASE="one two\r")
    for given in ("one two", "one two\r", "\ufeffone two\r\n"):
        key = Home(person.home).load_key(lambda given=given: given)
        assert key.public == Home(person.home).load_public_key()


def test_the_size_is_that_of_the_text():
    assert decode_text("\ufeffabcd".encode("utf-16-le"), "it", 4) == "abcd"


def test_init_keeps_a_configuration_that_came_first(person):
    person.home.mkdir(mode=0o700)
    config = person.home / "config.toml"
    config.write_text('[network]\nlisten = ["127.0.0.1:4711"]\n')
    before = config.read_bytes()
    error = person.fail("already-configured", "init", "--listen", "/ip4/127.0.0.1/tcp/4712")
    assert "/ip4/127.0.0.1/tcp/4711" in error["detail"]
    person.fail("no-home", "id")
    assert person.do("init")["address"] == "/ip4/127.0.0.1/tcp/4711"
    assert config.read_bytes() == before


def test_a_home_that_ran_gets_no_other_key(founder):
    (founder.home / "ledger.sqlite3").touch()
    (founder.home / "node.key").unlink()
    founder.fail("no-key", "init")
    founder.fail("no-key", "id")


# --- files that are written


def test_a_file_keeps_its_mode_and_its_links(tmp_path):
    file, link, hard = tmp_path / "file", tmp_path / "link", tmp_path / "hard"
    file.write_text("old and longer")
    file.chmod(0o600)
    link.symlink_to("file")
    write_output(link, b"new")
    assert link.is_symlink()
    assert file.read_bytes() == b"new"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    os.link(file, hard)
    write_output(hard, b"newer")
    assert file.read_bytes() == b"newer"
    file.unlink()
    write_output(link, b"anew")
    assert (link.is_symlink(), file.read_bytes()) == (True, b"anew")


def test_a_pipe_gets_the_bytes(tmp_path):
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    write_output(pipe, b"bytes")
    assert os.read(reader, 99) == b"bytes"
    os.close(reader)
    assert stat.S_ISFIFO(pipe.stat().st_mode)


def test_nothing_takes_the_place_of_what_is_no_plain_file(tmp_path):
    assert is_replaced(tmp_path / "new")
    assert not is_replaced(tmp_path)
    device = tmp_path / "null"
    try:
        os.mknod(device, stat.S_IFCHR | 0o600, os.makedev(1, 3))
    except PermissionError:
        pytest.skip("only root makes devices")
    assert not is_replaced(device)


def test_a_folder_named_as_output_is_a_clear_error(tmp_path):
    with pytest.raises(Problem, match="directory"):
        write_output(tmp_path, b"")


def test_a_genesis_whose_members_cannot_be_dialled_is_refused_before_the_first_start(founder):
    file = founder.home / "genesis.json"
    file.write_text(file.read_text().replace("/ip4/127.0.0.1/tcp/4710", "127.0.0.1:4710"))
    for verb in (("genesis", "show", file), ("start", "--allow-single")):
        error = founder.run(*verb, "--json").document["error"]
        assert "write it as /ip4/127.0.0.1/tcp/4710" in error["detail"], verb


def test_a_result_that_an_editor_saved_is_told_apart_from_another_one(tmp_path):
    proven = SimpleNamespace(
        facts=[{"output": hashlib.sha256(b"one\ntwo\n").hexdigest()}], item=None
    )
    file = tmp_path / "result"
    file.write_bytes(b"one\ntwo\n")
    check_result(file, proven)
    for saved, cause in (
        (b"\xef\xbb\xbfone\r\ntwo\r\n", "editor"),
        (b"one\nthree\n", "not the proven result"),
    ):
        file.write_bytes(saved)
        with pytest.raises(Problem, match=cause):
            check_result(file, proven)
