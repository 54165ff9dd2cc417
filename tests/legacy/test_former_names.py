"""What programs could import from the first release on, they still can: `names.json` lists it."""

import dataclasses
import importlib.util
import json
import subprocess
import sys
import warnings
from pathlib import Path

import pytest

from identity.legacy.moved import MODULES, NAMES

FORMER = json.loads(Path(__file__).with_name("names.json").read_text())


def take(module, name):
    """As `from module import name` does."""
    found = importlib.import_module(module)
    return getattr(found, name)


@pytest.mark.parametrize("top", ["identity", "crdt", "protocols", "node", "devnet"])
def test_every_name_is_still_there(top):
    modules = {name: names for name, names in FORMER.items() if name.split(".")[0] == top}
    assert modules
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        for module, names in modules.items():
            importlib.import_module(module)
            missing = [name for name in names if not _has(module, name)]
            assert missing == [], module


def _has(module, name):
    try:
        take(module, name)
    except AttributeError:
        return False
    return True


def test_a_former_name_gives_the_same_thing_and_names_the_new_one():
    from node.ledger.ledger import Ledger

    with pytest.warns(
        DeprecationWarning, match=r"node\.ledger\.Ledger is now node\.ledger\.ledger\.Ledger"
    ):
        assert take("node.ledger", "Ledger") is Ledger


def test_the_warning_points_to_who_imports(tmp_path):
    script = tmp_path / "old.py"
    script.write_text("from node.driver import Driver, read_timer_ms\nprint(read_timer_ms() > 0)\n")
    done = subprocess.run(
        [sys.executable, "-W", "default", str(script)],
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[2],
        env={"PYTHONPATH": str(Path(__file__).parents[2])},
    )
    assert done.stdout == "True\n", done.stderr
    assert "old.py:1: DeprecationWarning: node.driver is now node.consensus.driver" in done.stderr


def test_the_files_of_a_folder_that_was_a_module_load_in_any_order():
    code = "from node.links import libp2p_shims; import node.links.host"
    done = subprocess.run([sys.executable, "-W", "error", "-c", code], capture_output=True)
    assert done.returncode == 0, done.stderr.decode()


def test_nothing_unknown_is_found():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("node.never_there")
    with pytest.raises(AttributeError):
        take("node.ledger", "never_there")


def test_the_tables_name_what_was_there():
    assert all(importlib.util.find_spec(now) for now in MODULES.values())
    assert {name.rpartition(".")[0] for name in NAMES} <= set(FORMER)


@pytest.mark.parametrize(
    ("module", "name"), [("identity.envelope", "Statement"), ("node.links.transport", "Inbound")]
)
def test_what_programs_take_apart_is_still_a_dataclass(module, name):
    assert dataclasses.is_dataclass(take(module, name))
