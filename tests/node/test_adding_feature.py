"""The feature that CONTRIBUTING.md shows works on a real node, with nothing else changed."""

import re
import shutil
import subprocess
import sys
from pathlib import Path, PurePosixPath

import pytest

from tests import tidy_rules
from tests.system.network import ROOT, Network, econode, make_environment, wait_until

BLOCKS = re.findall(
    r'^```(python|text) title="(.*?)"\n(.*?)^```',
    (ROOT / "CONTRIBUTING.md").read_text().partition("## Add a runner")[0],
    re.DOTALL | re.MULTILINE,
)
FILES = {path: text for kind, path, text in BLOCKS if kind == "python"}
LINES = {path: text for kind, path, text in BLOCKS if kind == "text"}
PROGRAM = """
import sys, econode, trio
with econode.connect(sys.argv[1]) as node:
    print(node.pulse.count())
async def count():
    async with econode.connect(sys.argv[1]) as node:
        print(await node.pulse.count())
trio.run(count)
"""


def run_python(root, *arguments):
    command = [sys.executable, *map(str, arguments)]
    done = subprocess.run(
        command, cwd=root, env=make_environment(root), capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def copy_with_pulse(root: Path) -> None:
    for name in (*tidy_rules.LAYERS, "tools"):
        shutil.copytree(ROOT / name, root / name)
    shutil.copy(ROOT / "pyproject.toml", root)
    for path, text in FILES.items():
        assert not (root / path).exists()
        (root / path).parent.mkdir(exist_ok=True)
        (root / path).write_text(text)
    names, client = (root / path for path in LINES)
    names.write_text(
        names.read_text().replace(",\n)\n", f",\n{LINES['node/feature_list.py']})\n", 1)
    )
    client.write_text(f"{client.read_text()}\n{LINES['econode/async_node.py']}")
    run_python(root, "tools/generate_blocking.py")


def test_a_feature_is_a_folder_a_client_module_and_two_lines():
    assert {str(PurePosixPath(path).parent) for path in FILES} == {
        "node/extras/pulse",
        "econode/client",
    }
    assert [path for path in FILES if path.startswith("econode/")] == ["econode/client/pulse.py"]
    assert [text.count("\n") for text in LINES.values()] == [1, 1]


@pytest.mark.parametrize("path", FILES)
def test_its_files_keep_the_rules(path, monkeypatch):
    monkeypatch.setattr(tidy_rules, "FEATURES", (*tidy_rules.FEATURES, "extras.pulse"))
    for rule in tidy_rules.PYTHON_RULES:
        assert rule(PurePosixPath(path), FILES[path]) == []


@pytest.mark.full
@pytest.mark.networks
def test_its_command_route_service_metric_and_client_work(tmp_path):
    root = tmp_path / "source"
    copy_with_pulse(root)
    network = Network(tmp_path, 1)
    (node,) = network.nodes
    node.root = root
    try:
        node.start_alone()
        wait_until(lambda: node.client.ask("/v1/pulse", dict)["ticks"], "a tick")
        first = econode("pulse", "--home", node.home.path, "--json", root=root).document["ticks"]
        blocking, asynchronous = map(int, run_python(root, "-c", PROGRAM, node.home.path).split())
        assert 0 < first < blocking <= asynchronous
        assert b"\neconode_pulse_ticks_total " in node.client.ask_bytes("/metrics")
        described = node.client.ask("/openapi.json", dict)["paths"]["/v1/pulse"]["get"]
        assert described["x-right"] == "read"
        assert node.stop() == 0
        assert "Traceback" not in node.read_log()
    finally:
        network.end()
