"""Every reader of a user's text file takes each encoding in which editors and shells save it."""

import io
import json
import random

import pytest

from econode.client import address
from econode.exec.environments import launchers
from econode.exec.environments.lock_files import Platform, read_uv_lock
from econode.exec.folders.settings import find_settings
from econode.exec.inputs.sources import read_inputs
from econode.machine import package_index
from econode.machine.environments import read_requirements
from econode.memory import wikis as memory_wikis
from econode.memory.archive import is_archive
from econode.plain_text import NotText, decode, to_utf8
from econode.problem import Problem
from econode.project import ignoring, languages, wheelhouse
from node.memory.commands import notes
from node.models.panels.questions import read_questions

ENCODINGS = ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"]
LINUX = Platform("linux", "x86_64", "3.11.0")


@pytest.fixture(params=ENCODINGS)
def save(request, tmp_path):
    """Saves a file as on Windows: with a byte order mark and CR LF."""

    def save(name, text):
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text("\ufeff" + text, request.param, newline="\r\n")
        return path

    return save


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("text", ["a\n", "größe = 日本 🙂\n"])
def test_the_undocumented_detector_of_json_knows_each_encoding(encoding, mark, text):
    data = (mark + text).encode(encoding)
    assert data.decode(json.detect_encoding(data)) == text
    assert (decode(data), to_utf8(data)) == (text, text.encode())


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_invalid_text_is_refused_with_its_line(encoding, mark):
    data = f"{mark}a\n\u010a\n\udc00b\n".encode(encoding, "surrogatepass")
    with pytest.raises(NotText, match=f"line 3 is not {encoding[:6].upper()} text"):
        decode(data)


@pytest.mark.parametrize("start", [b"\0\0\0\x18", b"\0\x01", b"\x01\0\0\0", b"A\0", b"gr\xfc"])
def test_binary_data_is_not_taken_for_wide_text(start):
    data = start + random.Random(1).randbytes(100)
    assert to_utf8(data) == data


def test_a_damaged_file_keeps_its_readable_part_for_the_search_for_secrets():
    assert to_utf8("key = é".encode("utf-16") + b"\n") == "key = é\ufffd".encode()


def test_settings_of_uv_and_pip(save, monkeypatch):
    monkeypatch.setenv("UV_CONFIG_FILE", str(save("uv.toml", '[pip]\ncache-dir = "é"\n')))
    monkeypatch.setenv("PIP_CONFIG_FILE", str(save("pip.conf", "[global]\nlog = é\n")))
    assert package_index.read_uv_settings()[0][1] == {"cache-dir": "é"}
    assert package_index._read_pip_settings()["log"] == "é"


def test_requirements(save):
    assert read_requirements(save("requirements.txt", "numpy==2  # é\nsix\n")) == [
        "numpy==2",
        "six",
    ]


def test_a_comment_of_requirements_may_be_in_a_code_page(tmp_path):
    (path := tmp_path / "requirements.txt").write_text("six  # é\n", "cp1252")
    assert read_requirements(path) == ["six"]


def test_lock_files(save, tmp_path):
    save("uv.lock", '[[package]]\nname = "a"\nversion = "1"\nsource = { registry = "é" }\n')
    assert read_uv_lock([tmp_path], LINUX, LINUX, lambda _: None, []).versions == {"a": "1"}
    assert languages._read_text(str(save("go.sum", "é\n"))) == "é\n"


def test_a_projects_settings(save, tmp_path):
    save("pyproject.toml", '[build-system]\nrequires = ["a>1"]\n[tool.econode]\nroot = "é"\n')
    assert wheelhouse._list_build_needs(tmp_path, may_be_editable=False) == {"a": "a>1"}
    assert find_settings(tmp_path)[1].root == "é"


def test_settings_may_have_any_line_ends_and_a_code_page_is_refused_with_its_line(tmp_path):
    (tmp_path / "econode.toml").write_bytes(b"cores = 2\rroot = 'a'\r")
    assert find_settings(tmp_path)[1].cores == 2
    (tmp_path / "econode.toml").write_text("cores = 2\nroot = 'é'\n", "cp1252")
    with pytest.raises(Problem, match="line 2 is not UTF-8"):
        find_settings(tmp_path)


def test_the_manifest_of_pixi(save, monkeypatch):
    manifest = save("pixi.toml", '[activation.env]\nMODE = "é"\n')
    hook = json.dumps({"environment_variables": {"MODE": "é"}})
    monkeypatch.setattr(launchers, "_run", lambda _: hook)
    variables = {"PIXI_PROJECT_MANIFEST": str(manifest), "PIXI_ENVIRONMENT_NAME": "a", "MODE": "é"}
    variables["PIXI_PROJECT_ROOT"] = str(manifest.parent)
    assert launchers._read_activation("pixi", variables, print) == {"MODE": "é"}


def test_ignore_rules(save):
    path = bytes(save(".econodeignore", "é.txt\n"))
    read = ignoring._read_patterns.__wrapped__
    saved = read(path, ())
    with open(path, "wb") as file:
        file.write("é.txt\n".encode())
    assert saved == read(path, ()) != ()


def test_inputs_of_a_sweep(save):
    assert [x.text for x in read_inputs(str(save("list", "é\nb\n")), ["{}"])] == ["é", "b"]
    (row,) = read_inputs(str(save("t.csv", "a;b\né;1,5\n")), ["{a}"], has_columns=True)
    assert (row.columns["a"], row.columns["b"]) == ("é", "1,5")


def test_notes(save, tmp_path, monkeypatch):
    assert is_archive(save("notes.jsonl", '{"type": "note", "text": "é"}\n'))
    save("logseq/config.edn", '{:hidden ["/é"]}\n')
    assert memory_wikis._list_ignored(tmp_path) == ["é"]
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(save("note", "é").read_bytes())))
    assert notes._read_text("-") == "é"


def test_known_answers(save):
    (known,) = read_questions(save("known.jsonl", '{"question": "é?", "answer": 1}\n'))
    assert (known.question, known.answer) == ("é?", 1)


def test_the_clients_token(save):
    assert address.read_token_file(save("api.token", "abc\n")) == "abc"
