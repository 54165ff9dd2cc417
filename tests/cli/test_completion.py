"""What shells offer for what was typed, by the script that the command writes."""

import re
import shutil
import subprocess

import pytest

from node.commands.tree import _TITLES, app
from tests.cli.people import run_forked

ASK = {
    "bash": """
source "$1"; shift
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _econode
echo "${COMPREPLY[@]}"
""",
    "zsh": """
compdef() { }
_files() { }
compadd() { shift; print -- ${(M)@:#$words[CURRENT]*} }
source "$1"; shift
words=("$@") CURRENT=$#; _econode
""",
    "fish": """
source $argv[2]
complete -C "$argv[3..]"
""",
}
"""By shell: prints what may stand for the last of the words that are given behind the script."""
PLAIN = {"bash": ["--norc", "-c"], "zsh": ["-f", "-c"], "fish": ["--no-config", "-c"]}


@pytest.fixture(scope="module", params=list(ASK))
def shell(request):
    if shutil.which(request.param) is None:
        pytest.skip(f"there is no shell {request.param} on this machine")
    return request.param


@pytest.fixture(scope="module")
def script(shell, tmp_path_factory):
    """Installed by somebody whose shell it is."""
    home = tmp_path_factory.mktemp("data")
    known = {"XDG_DATA_HOME": str(home), "SHELL": f"/usr/bin/{shell}"}
    done = run_forked("completion", "--install", "--json", **known)
    assert done.code == 0, done.err
    return done.document["file"]


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("econode aucti", "auction"),
        ("econode auction res", "result"),
        ("econode task submit --bud", "--budget"),
        ("econode task submit --input a.txt --wait-f", "--wait-for-seller"),
        ("econode task submit --input ", ""),
        ("econode devnet --byz", "--byzantine"),
        ("econode nonsense --wai", ""),
    ],
)
def test_verbs_and_options_are_completed(shell, script, typed, offered):
    command = [shell, *PLAIN[shell], ASK[shell], shell, script, *typed.split(" ")]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert (done.stdout.strip(), done.stderr) == (offered, "")


def test_other_shells_get_the_script_of_bash_and_none_by_name():
    known = run_forked("completion", "--shell", "bash").out
    assert run_forked("completion", SHELL="/bin/dash").out == known
    done = run_forked("completion", "--shell", "dash")
    assert (done.code, "give bash, zsh or fish" in done.err) == (1, True)


def test_the_help_names_each_group_once_and_forgets_no_command():
    text = run_forked("--help", "--all").out
    assert [text.count(f"\n{title}:\n") for title in _TITLES] == [1] * len(_TITLES)
    own = {each.name for each in app.registered_groups} | {
        each.name or each.callback.__name__ for each in app.registered_commands
    }
    assert own <= {name for names in _TITLES.values() for name in names.split()}
    assert "\nMore:\n" not in text


def test_the_short_help_names_the_three_uses_and_the_way_to_the_rest():
    def list_verbs(*words):
        text = run_forked(*words).out
        return set(re.findall(r"^  ([a-z0-9]+)  ", text.partition("Commands:")[2], re.MULTILINE))

    short, text = list_verbs("--help"), " ".join(run_forked("-h").out.split())
    assert {"up", "join", "serve", "memory"} <= short
    assert len(short) <= 16
    assert all(word in text for word in ("functions", "model", "memory", "econode --help --all"))
    whole = list_verbs("--help", "--all")
    assert short < whole == list_verbs("--all", "-h") == list_verbs("--all")
    assert whole == {name for names in _TITLES.values() for name in names.split()}
