"""Each library's settings can be read in one process and put in force in another, without a
word."""

import subprocess
import sys

import pytest

from tests.system.network import make_environment

pytestmark = pytest.mark.networks
IMPORTS = (
    "import csv, matplotlib, numpy, pandas, pickle, PIL.ImageFile, polars, sklearn, sys, xarray"
)
CHANGES = """
csv.field_size_limit(7)
matplotlib.rcParams["figure.figsize"] = 2, 1
numpy.set_printoptions(precision=3)
pandas.set_option("display.float_format", lambda x: "float")
PIL.ImageFile.LOAD_TRUNCATED_IMAGES, PIL.Image.MAX_IMAGE_PIXELS = True, None
polars.Config.set_tbl_rows(3)
sklearn.set_config(transform_output="pandas")
xarray.set_options(keep_attrs=False)
"""
SHOW = """
print(csv.field_size_limit(), matplotlib.rcParams["figure.figsize"], numpy.array([1 / 3]))
print(pandas.Series([0.5]), PIL.ImageFile.LOAD_TRUNCATED_IMAGES, PIL.Image.MAX_IMAGE_PIXELS)
print(polars.Series(range(9)), sklearn.get_config(), xarray.get_options()["keep_attrs"])
"""


def run(*lines):
    head = f"{IMPORTS}\nfrom econode.runtime.library_settings import apply_chosen, read_chosen"
    command = [sys.executable, "-W", "error", "-c", "\n".join([head, *lines, SHOW])]
    return subprocess.check_output(command, env=make_environment())


def test_another_process_gets_the_same_settings(tmp_path):
    file = f"__import__('pathlib').Path({str(tmp_path / 'settings')!r})"
    changed = run(CHANGES, f"{file}.write_bytes(pickle.dumps(read_chosen()))")
    assert run(f"apply_chosen(pickle.loads({file}.read_bytes()))") == changed
    assert changed.startswith(b"7 [2.0, 1.0] [0.333]\n0   float")
