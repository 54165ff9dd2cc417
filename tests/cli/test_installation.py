"""A person's own modules that are called like ours, and a program that lacks its libraries."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from econode.errors import TYPE_PREFIX, read_refusal
from node.commands.copying import complete_commands
from node.machine import installation
from node.machine.installation import describe_extra, find_shared, make_command

OURS = ("node", "identity", "crdt", "protocols", "devnet")
COMMAND = """
import sys
from node.entry import main

if __name__ == "__main__":
    from pathlib import Path
    from econode.agents.workers import Workers

    workers = Workers("words:say", Path.cwd(), 1, 30)
    try:
        workers.start()
        print(workers.run(b"").decode())
    finally:
        workers.close()
"""


@pytest.fixture
def folder(tmp_path):
    """The current folder of somebody with a module by each of our names."""
    own = tmp_path / "own"
    own.mkdir()
    for name in OURS:
        (own / f"{name}.py").write_text("MINE = 'mine'\n")
    return own


def _run(command, folder):
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=60)


def test_our_modules_are_started_and_not_the_persons(folder):
    done = _run([*make_command("node.cli"), "--version"], folder)
    assert (done.returncode, done.stdout[:8]) == (0, "econode "), done.stderr


def test_the_command_and_its_children_pass_over_such_modules_in_pythonpath(folder, monkeypatch):
    (folder / "typer.py").write_text("raise SystemExit(1)")
    monkeypatch.setenv("PYTHONPATH", str(folder))
    for command in ([Path(sys.executable).with_name("econode")], make_command("node.cli")):
        assert _run([*command, "--version"], folder).stdout.startswith("econode ")


def test_an_older_node_is_named_as_the_one_to_upgrade():
    told = {"type": f"{TYPE_PREFIX}not-found", "remedy": "/openapi.json lists all routes"}
    assert "upgrade the node" in read_refusal(404, json.dumps(told).encode()).remedy


def test_a_program_beside_such_modules_has_the_client_and_is_told_what_it_lacks(folder):
    code = "import econode; econode.connect(); econode.check_proof(b'', 'genesis.json')"
    done = _run([sys.executable, "-c", code], folder)
    assert "a module called identity hides Econode's own identity" in done.stderr


def test_a_function_that_is_served_gets_the_persons_modules(folder, tmp_path):
    (folder / "words.py").write_text(
        "import identity, node\ndef say(text: str): return identity.MINE + node.MINE\n"
    )
    command = tmp_path / "command.py"  # begins like the command that pip writes
    command.write_text(COMMAND)
    done = _run([sys.executable, str(command)], folder)
    assert done.stdout == "minemine\n", done.stderr


def test_the_command_without_its_libraries_says_how_to_install_them(tmp_path):
    code = "import sys; sys.modules['typer'] = None; from node.entry import main; main()"
    done = _run([sys.executable, "-c", code], tmp_path)
    assert done.returncode == 1
    assert done.stderr == (
        "error: the Python module typer is not installed\n  remedy: make setup\n"
    )


@pytest.mark.parametrize("verb", [("start", "--allow-single"), ("devnet", "--exit")], ids=" ".join)
def test_without_libp2p_a_node_says_how_to_install_it(verb, tmp_path, monkeypatch):
    monkeypatch.setenv("ECONODE_HOME", str(tmp_path / "home"))
    for words in (("init",), ("genesis", "new", "trial")):
        assert _run([*make_command("node.cli"), *words], tmp_path).returncode == 0
    code = "import sys; sys.modules['libp2p'] = None; from node.entry import main; main()"
    done = _run([sys.executable, "-c", code, *verb], tmp_path)
    assert done.returncode == 1
    assert done.stderr.endswith("libp2p is not installed\n  remedy: make setup\n"), done.stderr


def test_an_environment_without_pip_is_told_to_use_uv(monkeypatch):
    monkeypatch.setitem(sys.modules, "pip", None)
    assert f"uv pip install --python {sys.executable} 'mcp" in describe_extra("mcp")


def test_pages_in_messages_are_where_they_are_said_to_be():
    assert (
        complete_commands("see docs/extras/market.md")
        == f"see {find_shared('docs')}/extras/market.md"
    )
    assert find_shared("docs/extras/market.md").is_file()


@pytest.mark.parametrize("extra", ["mcp", "a2a"])
def test_without_an_extra_its_command_says_how_to_get_it(extra, tmp_path):
    home = ["--home", str(tmp_path / "home")]
    assert _run([*make_command("node.cli"), "init", *home], tmp_path).returncode == 0
    code = f"import sys; sys.modules[{extra!r}] = None; from node.cli import run; run(sys.argv[1:])"
    done = _run([sys.executable, "-c", code, extra, *home], tmp_path)
    assert f"make setup-{extra}, or: " in done.stderr


def test_an_installation_names_neither_anothers_pages_nor_make(tmp_path, monkeypatch):
    (tmp_path / "docs").mkdir()
    monkeypatch.setattr(installation, "_TREE", tmp_path)
    assert find_shared("docs").parts[-3:] == ("share", "econode", "docs")
    assert "make setup" not in installation.describe_extra("native")
