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
from node.native.environments import Environments
from tests.features.native import numbers_sample
from tests.features.native.seller import needs_landlock, selling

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


@needs_landlock
@pytest.mark.usefixtures("index")
async def test_pandas_pyarrow_scikit_learn_and_joblib_run_in_the_sandbox(tmp_path, monkeypatch):
    async def lend_own_packages(self, lock, place):
        (place / "whole").mkdir(parents=True)
        (place / "whole" / "packages").symlink_to(sysconfig.get_path("purelib"))
        return 1

    monkeypatch.setattr(Environments, "_install", lend_own_packages)
    async with selling(tmp_path, memory_bytes=512 << 20, wall_s=280.0, cpu_s=280) as seller:
        assert await seller.run(use_libraries) == (True, [0, 1, 4])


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
