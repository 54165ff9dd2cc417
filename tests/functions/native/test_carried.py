"""Packages without a wheel, and the buyer's own with their files, reach a real sandbox."""

import importlib
import json
import sys
import zipfile
from pathlib import Path

import pytest

from econode.errors import Error
from econode.formats.file_list import decode_with_files
from econode.functions.calls import FunctionOutcome
from econode.functions.capture.offer import FileSupplier
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.capture.packages import FunctionPackages, StoredLock
from econode.functions.capture.programs import CaptureOptions, Programs
from econode.functions.capture.store import ScratchStore
from econode.functions.progress import Warner
from econode.functions.results.decoding import decode_result
from tests.functions.native.seller import needs_landlock, selling
from tests.functions.native.wheels import write_wheel

pytestmark = needs_landlock


@pytest.fixture
def install(tmp_path, index, monkeypatch):
    """Installs a package on the buyer's machine only."""

    def install(name, version, files, requires=()):
        with zipfile.ZipFile(write_wheel(tmp_path, name, version, files, requires)) as wheel:
            wheel.extractall(site)
        importlib.invalidate_caches()
        names.append(name)

    (site := tmp_path / "site-packages").mkdir()
    monkeypatch.syspath_prepend(site)
    names = []
    yield install
    for module in [x for x in sys.modules if x.partition(".")[0] in names]:
        del sys.modules[module]


async def call(tmp_path, module):
    async with selling(tmp_path) as seller:
        store = ScratchStore(lambda path: seller.put(path.read_bytes(), path.name), tmp_path)
        function = importlib.import_module(module).f
        made = Programs(CaptureOptions(), store, Warner()).bind(function, {})((), {})
        FileSupplier(OfferRules(), store).supply(made)
        body = decode_with_files((await seller.execute(made.data)).output)[1]
        return decode_result(made, FunctionOutcome(body)), seller.list_environments()


@pytest.mark.filterwarnings("ignore:workers get other versions")
@pytest.mark.parametrize("has_older", [False, True])
async def test_a_dependency_without_a_wheel_travels_as_files(tmp_path, index, install, has_older):
    top = {"top.py": "import source_only\ndef f(): return source_only.WORDS"}
    write_wheel(index, "top", "2.0", top, ["source_only"])
    if has_older:
        write_wheel(index, "top", "1.0")
    install("top", "2.0", top, ["source_only"])
    install("greeting", "1.0", None)
    text = "import greeting, pkgutil\nWORDS = pkgutil.get_data(__name__, 'w.txt'), greeting.VERSION"
    files = {"source_only/__init__.py": text, "source_only/w.txt": "hello"}
    install("source_only", "0.1", files, ["greeting"])
    reply, installed = await call(tmp_path, "top")
    assert (reply.value, installed) == ((b"hello", "1.0"), {"top", "greeting"})


async def test_a_compiled_package_without_a_wheel_is_named(tmp_path, install):
    install("fast", "1.0", {"fast.py": "def f(): pass", "_fast.so": ""})
    with pytest.RaisesGroup(pytest.RaisesExc(Error, match="fast")):
        await call(tmp_path, "fast")


async def test_an_own_package_has_its_data_and_its_version_but_not_its_keys(tmp_path, install):
    text = """
import os
from importlib import metadata, resources
def f():
    here = resources.files(__name__)
    beside = os.path.exists(os.path.dirname(__file__) + "/../beside.txt")
    return metadata.version("lab"), (here / "t/a.csv").read_text(), sorted(os.listdir(here)), beside
"""
    files = {"lab/__init__.py": text, "lab/t/a.csv": "7", "lab/.env": "x", "beside.txt": ""}
    files["lab/signing.txt"] = "-----BEGIN PRIVATE KEY-----"
    files["lab-3.1.dist-info/direct_url.json"] = json.dumps({"dir_info": {}, "url": "file:///x"})
    install("lab", "3.1", files)
    reply, _ = await call(tmp_path, "lab")
    assert reply.value == ("3.1", "7", ["__init__.py", "t"], False)
    assert reply.notes.read == (("read", str(Path(tmp_path, "site-packages/beside.txt"))),)


def test_a_package_that_a_library_tries_at_its_import_is_added_before_any_call(install):
    def extend(packages):
        return StoredLock(None, None, frozenset(packages))

    install("speedups", "1.0", {"speedups.py": ""})
    install("lab", "1.0", {"lab.py": "try: import speedups\nexcept ImportError: pass"})
    packages = FunctionPackages(StoredLock(None, None, frozenset({"lab"})), ["lab"], extend)
    assert "speedups" in packages.prepare().packages
