"""The suite's own guards: unlisted skips fail in CI, and no test or target is left out."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.changed import select_tests
from tests.placing import TESTS
from tests.registries import REMEDIES
from tests.sampling import draw_files
from tests.skips import find_unlisted
from tests.system.network import RealNode

SKIPPING = {
    "test_listed.py": "def test():\n    pytest.skip('only root makes devices')",
    "test_in_call.py": "def test():\n    pytest.skip('later')",
    "test_by_mark.py": "@pytest.mark.skip(reason='later')\ndef test():\n    pass",
    "test_on_import.py": "pytest.importorskip('no_such_module')",
}


@pytest.mark.parametrize(
    ("flags", "summary"),
    [
        ((), "4 skipped in"),
        (("--strict-skips",), "1 failed, 1 skipped, 2 errors in"),
        (("--require-root",), "1 failed, 3 skipped in"),
    ],
)
def test_an_unlisted_skip_fails_only_with_the_option(tmp_path, flags, summary):
    for name, text in SKIPPING.items():
        (tmp_path / name).write_text(f"import pytest\n{text}\n")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "skips", "--continue-on-collection-errors", *flags],
        env={"PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert f"= {summary}" in done.stdout


def test_every_skip_in_the_source_has_a_listed_reason():
    sources = {path: path.read_text() for path in TESTS.rglob("*.py")}
    unlisted = [
        f"{path}:{call.lineno}"
        for path, source in sources.items()
        if "skip" in source
        for call in find_unlisted(source)
    ]
    assert unlisted == []


@pytest.mark.parametrize(
    ("source", "count"),
    [
        ("pytest.skip('only root makes devices')", 0),
        ("pytest.mark.skipif(is_user, reason=f'only root makes {things}')", 0),
        ("pytest.mark.skipif(is_user, reason=f'{who} makes devices')", 1),
        ("pytest.skip(reason)", 1),
        ("fail_or_skip('later')", 1),
        (SKIPPING["test_in_call.py"], 1),
        (SKIPPING["test_by_mark.py"], 1),
        (SKIPPING["test_on_import.py"], 1),
    ],
)
def test_an_unlisted_skip_is_found_without_running_it(source, count):
    assert len(list(find_unlisted(source))) == count


@pytest.mark.parametrize("place", REMEDIES)
def test_each_registry_names_tests_and_files_that_exist(place):
    assert (TESTS / place).exists()
    for part, remedy in REMEDIES[place].items():
        assert not part or re.search(rf"def test_\w*{part}", (TESTS / place).read_text()), part
        for named in re.findall(r"\w+/[\w/.]*", remedy):
            assert (TESTS.parent / named).exists()


def test_a_test_without_the_marker_cannot_start_a_node(tmp_path):
    node = RealNode(tmp_path / "node")
    with pytest.raises(pytest.fail.Exception, match="mark it with"):
        node.start()
    assert node.process is None


@pytest.mark.parametrize(
    "failing", ["setup-all", "quick", "test", "test-networks", "test-sample", ""]
)
def test_ci_stops_early_only_for_the_installation(tmp_path, failing):
    """A copy of the script runs with a stand-in for make, which fails for one target."""
    (folder := tmp_path / ".ci").mkdir()
    shutil.copy(TESTS.parent / ".ci" / "run", folder)
    make = f'echo $1 >>made; [ $1 != "{failing}" ] || ! echo FAILED tests/of_$1.py'
    for name, text in {"programs": "", "make": make}.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o700)
    environment = {"PATH": f"{folder}:{os.environ['PATH']}"}
    done = subprocess.run([folder / "run"], env=environment, capture_output=True, text=True)
    made = set((tmp_path / "made").read_text().split())
    assert made.issuperset(["test-networks", "test-sample"]) == (failing != "setup-all")
    assert (tmp_path / "made").read_text().startswith("test\nsetup-all\n")
    named = f"FAILED tests/of_{failing}.py\nFAILED: make {failing}"
    assert (done.returncode, named in done.stderr) == ((1, True) if failing else (0, False))


def test_each_target_belongs_to_a_workflow():
    root = TESTS.parent
    scripts = [root / ".ci/run", *root.glob(".github/workflows/*.yml")]
    text = "".join(re.sub("#.*", "", path.read_text()) for path in scripts)
    targets = set(re.findall(r"(?m)^(?!setup)([a-z-]+):.*## ", (root / "Makefile").read_text()))
    tools = {"help", "clean", "generate", "guest", "lock"}
    parts_of_others = {
        "api-test",
        "browser-test",
        "examples-test",
        "example",
        "bench",
        "fuzz",
        "lint",
        "types",
    }
    combinations = {"check", "test-changed"}
    assert (
        targets - set(re.findall(r"make ([a-z-]+)", text)) == tools | parts_of_others | combinations
    )


def test_the_commit_decides_which_long_tests_run():
    assert draw_files.__wrapped__("a") == draw_files("a") != draw_files("b")


@pytest.mark.parametrize(
    ("changed", "selected"),
    [
        ("node/near.py", "unit"),
        ("node/deep.py", "unit"),
        ("node/extras/chat/service.py", "chat"),
        ("node/gone.py", "page"),
        ("tests/helper.py", "chat unit"),
        ("tests/extras/conftest.py", "chat"),
        ("tests/test_page.py", "page"),
        ("docs/guide.md", "page"),
    ],
)
def test_a_change_selects_the_nearest_tests(changed, selected):
    sources = {
        "node/deep.py": "",
        "node/near.py": "import node.deep",
        "node/extras/chat/service.py": "import node.near",
        "tests/helper.py": "",
        "tests/test_unit.py": "from node import near; import tests.helper",
        "tests/test_page.py": "import node.gone; open('guide.md')",
        "tests/extras/conftest.py": "import tests.helper",
        "tests/extras/chat/test_chat.py": "",
    }
    found = " ".join(select_tests([changed], sources))
    assert sorted(re.findall(r"test_(\w+)", found)) == selected.split()
