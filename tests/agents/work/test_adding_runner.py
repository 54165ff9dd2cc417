"""The runner that CONTRIBUTING.md shows works, with nothing else changed."""

import re
import shutil
import subprocess
from pathlib import PurePosixPath

from tests import tidy_rules
from tests.node.test_adding_feature import ROOT, run_python

SECTION = (ROOT / "CONTRIBUTING.md").read_text().partition("## Add a runner")[2]
INPUTS = [b"a\nb\n", b"", b"a\r\nb\rc"]
PROGRAM = f"""
import os, pathlib, trio
from node.home.capability import CapabilitySpec
from node.agents.work.executor import CapabilityExecutor, CallLimits

async def main():
    spec = CapabilitySpec("tac", "1", "command", ("tac",))
    limits = CallLimits(output_bytes_max=9)
    executor = CapabilityExecutor([spec], limits, 1, pathlib.Path("scratch"))
    os.environ["PATH"] = ""  # so that the real one cannot answer
    async with trio.open_nursery() as nursery:
        await nursery.start(executor.run)
        print([(await executor.execute(spec.id, each)).output for each in {INPUTS}])
        print([each for _, each in (await executor.execute_items(spec.id, {INPUTS})).results])
        print((await executor.execute(spec.id, bytes(10))).limit)
        nursery.cancel_scope.cancel()

trio.run(main)
"""


def test_a_runner_is_one_file_and_one_line(tmp_path):
    (path, text), (table, line) = re.findall(
        r'^```\w+ title="(.*?)"\n(.*?)^```', SECTION, re.S | re.M
    )
    assert line.count("\n") == 1
    assert [x for rule in tidy_rules.PYTHON_RULES for x in rule(PurePosixPath(path), text)] == []
    shutil.copytree(ROOT / "node", tmp_path / "node")
    for name in ("econode", "identity", "crdt", "protocols"):
        (tmp_path / name).symlink_to(ROOT / name)
    (tmp_path / path).write_text(text)
    (tmp_path / table).write_text((ROOT / table).read_text().replace("= (\n", f"= (\n{line}", 1))
    real = str([subprocess.check_output("tac", input=each) for each in INPUTS])
    assert run_python(tmp_path, "-c", PROGRAM).splitlines() == [real, real, "output_bytes_max"]
