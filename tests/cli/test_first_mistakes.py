"""A newcomer's mistakes get a remedy that a newcomer can follow."""

import pytest

from econode.exec.place.refusals import explain_lack, explain_no_seller
from econode.problem import Problem
from node.commands.copying import complete_commands
from node.exec.commands.connection import perform


@pytest.mark.parametrize("words", [["status"], ["id"], ["config", "show"], ["ledger", "verify"]])
def test_without_a_home_the_remedy_names_up_join_and_the_devnet(person, words):
    errors = person.run(*words).err
    assert [verb for verb in ("up", "join", "devnet") if f"`econode {verb}" not in errors] == []
    assert "econode init" not in errors


def test_up_makes_no_home_in_a_devnet_that_has_ended(person, tmp_path):
    person.home = tmp_path / "econode-devnet-abc" / "node-1"
    for verb in ("up", "status"):
        assert "unset ECONODE_HOME" in person.fail("no-home", verb)["remedy"]
    assert not person.home.parent.exists()


def test_without_a_partner_exec_names_what_one_person_can_do():
    remedy = explain_no_seller([]).remedy
    assert "econode invite" in remedy
    assert "econode devnet" in remedy


@pytest.mark.parametrize(
    ("program", "is_typo", "is_known"),
    [
        ("pyhton", True, False),
        ("python", True, False),
        ("cmake", False, True),
        ("gcc", False, True),
        ("gnumake", False, False),
    ],
)
def test_only_a_known_program_is_offered_from_conda(
    tmp_path, monkeypatch, program, is_typo, is_known
):
    for name in ("python3", "make", "gmake"):
        (tmp_path / name).touch(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    lacking = explain_lack(program, program)
    problem = explain_no_seller([Problem("no-seller", lacking)], program)
    assert ("did you mean python3?" in problem.remedy) == is_typo
    assert ("--with" in problem.detail) == is_known


def test_only_the_manuals_pages_get_its_location(capfd):
    assert complete_commands("see docs/faq.md").startswith("see /")
    assert complete_commands("it wrote docs/notes.md") == "it wrote docs/notes.md"
    perform(lambda display: display.print_status("wrote docs/faq.md"), as_json=False)
    assert capfd.readouterr().err == "econode: wrote docs/faq.md\n"


@pytest.mark.parametrize(("name", "typed"), [("train.py", "python3 train.py"), ("a.sh", "./a.sh")])
def test_a_file_of_the_project_is_not_offered_from_conda(tmp_path, monkeypatch, name, typed):
    monkeypatch.chdir(tmp_path)
    (tmp_path / name).touch()
    lacking = explain_lack(name, name)
    problem = explain_no_seller([Problem("no-seller", lacking)], name)
    assert problem.remedy.endswith(typed)
    assert "--with" not in problem.detail


def test_a_question_fits_the_terminal(monkeypatch, capsys):
    from node.commands.asking import explain_question
    from node.membership.invitations.commands.sharing import _QUESTION

    monkeypatch.setenv("COLUMNS", "60")
    explain_question(_QUESTION)
    shown = capsys.readouterr().err
    assert max(map(len, shown.splitlines())) < 60
    assert shown.split() == _QUESTION.split()
