"""`.econodeignore` means what `.gitignore` means, for `exec` and for the Executor."""

import random
import re
import shutil
import subprocess

import pytest

from econode.exec.folders.project import Project
from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.scanning import scan_project
from econode.functions.capture.offer_listing import list_offered
from econode.functions.capture.offer_rules import OfferRules
from econode.project.ignoring import IgnoreVerdict, load_ignore_rules
from tests.exec.trips import OPENED, Trip

NAMES = ["a", "a.py", "b1", "a b", "a ", "#a", "!a", "[a]", "a\\", "é", "-", "]"]
FILES = [folder + name for folder in ("", "d/", "d/e/", "e/d/") for name in NAMES]
KNOWN = ["*\n!*/\n!*.py", "d/**\n!d/a", "d/**\n!d/e/a", "b[[:digit:]]", "a\\", "d/\n!d/a", "a\\ "]
PIECES = [*"aade//**?![]\\ #-", "/**/", "**/", "/**", "[a-c]", "[!a]", "[]a]", "[[:alpha:]]", ".py"]


def draw_lines(chance):
    words = ("".join(chance.choices(PIECES, k=chance.randint(1, 4))) for _ in range(5))
    # Releases of git differ on stars that follow a name and precede a slash.
    lines = (word for word in words if not re.search(r"[^/*]\*\*", word))
    return "\n".join(chance.choice(["", "", "!"]) + line for line in lines)


@pytest.mark.skipif(not shutil.which("git"), reason="no git")
def test_both_filters_agree_with_git(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.exec.folders.project._SETTLED_NS", -1)
    top = Trip(tmp_path, "git init -q . 2>/dev/null; mkdir -p d/e e/d").home
    for name in FILES:
        (top / name).touch()
    project = Project(str(top))
    OPENED.callback(project.close)
    chance = random.Random(0)
    drawn = [(draw_lines(chance), draw_lines(chance)) for _ in range(200)]
    for texts in [*((text, "") for text in KNOWN), *drawn]:
        for folder, text in zip((top, top / "d"), texts, strict=True):
            (folder / ".gitignore").write_text(text + "\n")
            (folder / ".econodeignore").write_text(text + "\n")
        command = ["git", "-c", "core.excludesFile=", "check-ignore", "-z", "--stdin"]
        git = subprocess.run(command, cwd=top, input="\0".join(FILES).encode(), capture_output=True)
        expected = set(FILES) - set(git.stdout.decode().split("\0"))
        sent = scan_project(project, Scope(bytes(top), bytes(top))).entries
        assert {name for name in FILES if name.encode() in sent} == expected, texts
        below = str(top / "d")  # here one ignore file lies above the folder
        offered = {f"d/{name}" for name in list_offered(OfferRules(below, (below,))).entries}
        assert offered & set(FILES) == {name for name in expected if name.startswith("d/")}, texts


def test_any_bytes_make_an_ignore_file(tmp_path):
    chance = random.Random(0)
    alphabet = b"[[]]::\\\\**/!^-a\0\xff \n"
    noise = bytes(chance.choices(alphabet, k=50_000))
    (tmp_path / ".econodeignore").write_bytes(noise + b"\n*a\n!" + b"*a" * 60 + b"b")
    assert (
        load_ignore_rules(bytes(tmp_path)).judge(bytes(tmp_path / ("a" * 200)), False)
        is IgnoreVerdict.IGNORED
    )


def test_a_call_cannot_open_an_ignored_file(tmp_path):
    top = Trip(tmp_path, "mkdir raw; touch raw/a.csv b.csv; echo raw/ > .econodeignore").home
    (top / "link.csv").symlink_to("raw/a.csv")
    rules = OfferRules(str(top), (str(top),))
    assert [rules.is_offered(f"{top}/{x}") for x in ("b.csv", "raw/a.csv", "link.csv")] == [1, 0, 0]
    assert rules.find_withheld(str(top)) == "raw"
