"""`econode exec` and the Executor agree on which packages are locked, copied or left at home."""

import io
import sys
import zipfile

import pytest

from econode.exec.environments.description import decode_description
from econode.functions.capture.locking import Locker
from econode.functions.capture.package_files import PackageData, pack_files
from econode.machine.platforms import MACHINE
from econode.project.environment_secrets import Secrets
from econode.project.target import TargetPlatform
from tests.functions.native.wheels import write_wheel

OTHER = "aarch64" if MACHINE == "x86_64" else "x86_64"
ANY = "py3-none-any"
INFO = "lab-1.dist-info"
COPY = {"lab.py", f"{INFO}/METADATA", f"{INFO}/WHEEL", f"{INFO}/RECORD"}
LITTER = {"__pycache__/lab.pyc": "", f"{INFO}/direct_url.json": '{"url": "https://u:p@host.test"}'}
CASES = {
    # Further installed files, their tag, the index's version and tag, and the outcome.
    "indexed": ({}, ANY, ("1", ANY), "locked"),
    "built for both": ({"lab.so": ""}, ANY, ("1", f"py3-none-manylinux_2_17_{OTHER}"), "locked"),
    "only a later version": ({}, ANY, ("2", ANY), COPY),
    "data": ({"lab/c.txt": ""}, ANY, None, {*COPY, "lab/c.txt"}),
    "from a URL": (LITTER, ANY, None, COPY),
    "library": ({"lab.so.1": ""}, ANY, None, "left out"),
    "program": ({"lab/tool": "\x7fELF"}, f"py3-none-linux_{MACHINE}", None, "left out"),
}


def through_exec(buyer):
    if decode_description(buyer.capture(target=TargetPlatform(OTHER))).read_lock().packages:
        return "locked"
    return set(buyer.carried["lab"].files) if buyer.carried else "left out"


def through_executor(buyer):
    locked = Locker([], True, buyer.warnings.append, OTHER).lock("f", {"lab"}, "")
    if not locked.carried:
        return "locked" if "lab" in locked.packages else "left out"
    archive, _ = pack_files(PackageData(), {}, locked.carried, Secrets({}))
    return {name.partition("/")[2] for name in zipfile.ZipFile(io.BytesIO(archive)).namelist()}


@pytest.mark.parametrize("capture", [through_exec, through_executor])
@pytest.mark.parametrize("case", CASES)
def test_a_package_has_one_outcome(buyer, monkeypatch, capture, case):
    files, tag, indexed, outcome = CASES[case]
    buyer.unpack("lab", "1", {"lab.py": "", **files}, tag)
    if indexed:
        write_wheel(buyer.index, "lab", indexed[0], tag=indexed[1])
    monkeypatch.setattr(sys, "path", [*sys.path, str(buyer.site)])
    assert capture(buyer) == outcome
    assert ("lab" in str(buyer.warnings)) == (outcome == "left out")
