"""The distribution: it suits each supported Python, and its notices fit what it carries."""

import re
import subprocess
import sys
import tomllib
from importlib import metadata
from pathlib import Path

from packaging.specifiers import SpecifierSet

from node.maintenance import doctor
from node.scripts.python import GUEST_SHA256
from node.version import get_version

ROOT = Path(__file__).resolve().parent.parent
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
WITHOUT_LIBRARIES = """
import sys
sys.modules.update(coincurve=None, miniupnpc=None)
import node.main
from libp2p.peer.envelope import pub_key_from_protobuf
from libp2p.peer.pb.crypto_pb2 import KeyType, PublicKey
try:
    pub_key_from_protobuf(PublicKey(Type=KeyType.Secp256k1, Data=bytes(33)))
except ValueError as error:
    print(error)
"""
OUT_OF_FILES = """
import resource, trio
from node.ledger.ledger import Ledger
async def main():
    async with Ledger.open("ledger", bytes(32)):
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, 0))
    print("closed")
trio.run(main)
"""


def _run(code, folder):
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=folder, capture_output=True, text=True, timeout=60
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()


def test_a_node_loads_without_the_libraries_that_have_no_wheels(tmp_path):
    assert "Secp256k1PublicKey needs the package coincurve" in _run(WITHOUT_LIBRARIES, tmp_path)


def test_a_ledger_closes_when_no_file_can_be_opened(tmp_path):
    assert _run(OUT_OF_FILES, tmp_path) == "closed"


def test_doctor_expects_the_libraries_of_this_python():
    pins = doctor.read_pins()
    assert {name: metadata.version(name) for name in pins} == pins
    assert "libp2p" in pins


def test_setup_and_doctor_accept_the_pythons_of_the_package():
    minors = [n for n in range(30) if f"3.{n}" in SpecifierSet(PROJECT["requires-python"])]
    assert ((3, minors[0]), (3, minors[-1])) == (doctor.PYTHON_MIN, doctor.PYTHON_MAX)
    check = f"(3, {minors[0]}) <= sys.version_info < (3, {minors[-1] + 1})"
    assert check in (ROOT / "requirements" / "python.sh").read_text()


def test_pipx_gets_the_locked_versions():
    def read(name):
        return set(re.findall(r"^\S+==[^\\\n]*[^\\\s]", (ROOT / name).read_text(), re.M))

    assert set() < read("requirements/requirements.lock") <= read("requirements/pipx.txt")


def test_the_version_is_that_of_the_package():
    assert get_version() == PROJECT["version"]


def test_the_light_client_is_the_package_econode_of_this_release():
    client = tomllib.loads((ROOT / "client" / "pyproject.toml").read_text())
    folders = (each.parent.relative_to(ROOT) for each in (ROOT / "econode").rglob("__init__.py"))
    packages = {".".join(x.parts) for x in folders}
    assert client["tool"]["setuptools"]["packages"] == sorted(packages)
    assert client["project"]["version"] == PROJECT["version"]


def test_the_notices_describe_the_python_that_is_carried():
    assert GUEST_SHA256 in (ROOT / "THIRD-PARTY-NOTICES.txt").read_text()
