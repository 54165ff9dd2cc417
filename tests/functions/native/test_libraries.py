"""Real libraries run in the sandbox, and give the same numbers on different processors."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from econode import values
from econode.machine.numeric_profile import NUMERIC_PROFILE
from econode.machine.package_index import MACHINE
from node.sandbox.packages.environments import Environments
from tests.functions.native import numbers_sample
from tests.functions.native.seller import needs_landlock, selling

pytestmark = pytest.mark.full


def use_libraries():
    import joblib
    import pandas as pd
    from sklearn.datasets import load_iris
    from sklearn.ensemble import RandomForestClassifier
    from sklearn.model_selection import cross_val_score

    rows, kinds = load_iris(return_X_y=True, as_frame=True)
    rows.to_parquet("iris.parquet")
    forest = RandomForestClassifier(5, n_jobs=2, random_state=0)
    scores = cross_val_score(forest, pd.read_parquet("iris.parquet"), kinds, n_jobs=-1)
    squares = joblib.Parallel(2)(joblib.delayed(pow)(each, 2) for each in range(3))
    return bool(scores.mean() > 0.9), squares


def use_duckdb():
    import duckdb

    def ask():
        query = "select sum(i), current_setting('threads') from range(5) t(i)"
        return duckdb.connect().sql(query).fetchall()[0]

    sized = ask()
    del os.environ["SLURM_CPUS_ON_NODE"], os.environ["SLURM_MEM_PER_NODE"]
    return sized, ask()[0]  # now it reads its control groups


def use_polars():
    import polars as pl

    pl.DataFrame({"a": [1, 2]}).write_parquet("a.parquet")
    return pl.scan_parquet("a.parquet").sum().collect().item(), pl.thread_pool_size()


def use_matplotlib():
    from matplotlib import pyplot
    from PIL import Image

    pyplot.title("a title")
    pyplot.savefig("plot.png")
    return Image.open("plot.png").size


@needs_landlock
@pytest.mark.usefixtures("index")
@pytest.mark.parametrize("programs", [True, False])
@pytest.mark.parametrize(
    ("function", "expected"),
    [
        (use_libraries, (True, [0, 1, 4])),
        (use_duckdb, ((10, 1), 10)),
        (use_polars, (3, 1)),
        (use_matplotlib, (640, 480)),
    ],
)
async def test_libraries_run_in_the_sandbox(tmp_path, monkeypatch, function, expected, programs):
    async def lend_own_packages(self, plan, target):
        target.rmdir()
        target.symlink_to(sysconfig.get_path("purelib"))

    monkeypatch.setattr("node.sandbox.packages.environments._measure_own", lambda *_: 1)
    monkeypatch.setattr(Environments, "_install", lend_own_packages)
    limits = {"memory_bytes": 512 << 20, "wall_s": 280.0, "cpu_s": 280}
    async with selling(tmp_path, programs=programs, **limits) as seller:
        assert await seller.run(function) == expected


@pytest.mark.timeout(1_800)
def test_two_emulated_processors_agree_with_this_one():
    qemu = shutil.which("qemu-x86_64")
    said = subprocess.check_output([qemu, "--version"], text=True) if qemu else "version 0"
    if MACHINE != "x86_64" or int(re.search(r"version (\d+)", said)[1]) < 10:
        pytest.skip("there is no qemu-x86_64 of version 10 or later, or this is no x86_64")

    def compute(*emulator):
        command = [*emulator, sys.executable, "-P", numbers_sample.__file__]
        environment = {"PATH": os.defpath, "PYTHONPATH": str(Path(__file__).parents[3])}
        environment |= NUMERIC_PROFILE
        return subprocess.run(command, env=environment, capture_output=True, check=True).stdout

    own = compute()
    for processor in ("Haswell", "EPYC"):
        emulated = compute(qemu, "-cpu", processor)
        assert values.find_difference(own, emulated, 1e-9) is None
        print(processor, "has equal bytes" if emulated == own else "is within the tolerance")
    wrong = values.decode(own)
    wrong["ridge"] = wrong["ridge"] * (1 + 1e-6)
    assert values.find_difference(own, values.encode(wrong), 1e-9)
