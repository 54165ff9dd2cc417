"""Describes this installation: its data files, its extras, and how to run its modules."""

import operator
import os
import re
import sys
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

from node.problem import Problem

_TREE = Path(__file__).resolve().parents[2]
_LOCK = "requirements/requirements.lock"
EXTRAS = {
    "market": ["ortools>=9.15,<10"],
    "mcp": ["mcp>=2.4,<3"],
    "a2a": ["a2a-sdk[http-server]>=1.4,<2"],
    "otel": ["opentelemetry-sdk>=1.45,<2", "opentelemetry-exporter-otlp-proto-http>=1.45,<2"],
    "dask": ["distributed>=2026.11,<2028"],
    "scripts": ["wasmtime==51.0.0"],
    "native": [
        "uv>=0.13,<1",
        "cloudpickle>=3.1.2,<3.2",
        "threadpoolctl>=3.1,<4",
        "py-rattler>=0.30,<0.31",
    ],
    "meaning": [
        "numpy>=2,<3",
        "safetensors>=0.8,<1",
        "tokenizers>=1,<2",
        "huggingface-hub>=2.8,<3",
    ],
}
"""The packages of each optional extra.

A copy of pyproject.toml, which is not installed; a test compares the two.
"""
_COMPARE = {">=": operator.ge, "<": operator.lt, "==": operator.eq}


def find_shared(path: str) -> Path:
    """Find a data file or folder: at `path` in a source tree, else in the wheel's share/econode."""
    in_tree = _TREE / path
    if _is_source_tree() and in_tree.exists():
        return in_tree
    return _find_share() / Path(path).name


def _is_source_tree() -> bool:
    """Whether Econode runs from a source tree, rather than from site-packages.

    The test looks for the lock file of the dependencies, not for `docs` or `tests`: other packages
    may leave folders with those names in site-packages.
    """
    return (_TREE / _LOCK).exists()


def _find_share() -> Path:
    """Find the folder `share/econode`, by pip's record of the installed files.

    It may be in the virtual environment, or in a user's or the system's folder.
    """
    try:
        files = metadata.files("econode") or []
    except metadata.PackageNotFoundError:
        files = []
    for file in files:
        if file.parts[-3:] == ("share", "econode", Path(_LOCK).name):
            return Path(str(file.locate())).resolve().parent
    return Path(sys.prefix) / "share" / "econode"


def describe_install() -> str:
    """The command that installs the libraries that this program was tested with."""
    lock = find_shared(_LOCK)
    if lock.is_relative_to(_TREE / "requirements"):
        return "make setup"
    return f"{_describe_installer()} --no-deps -r {lock}"


def _describe_installer() -> str:
    """The command that installs packages into this environment, which has no pip if uv made it."""
    if find_spec("pip") is None:
        return f"uv pip install --python {sys.executable}"
    return f"{sys.executable} -m pip install"


def _check_libp2p() -> None:
    """Raise Problem if libp2p is missing: only the lock file installs it."""
    if find_spec("libp2p") is None:
        detail = "the Python module libp2p is not installed"
        raise Problem("not-installed", detail, remedy=describe_install())


def check_extra(module: str, name: str, package: str = "") -> None:
    """Raise Problem unless the optional extra `name`, which provides `module`, is installed in a
    version that this program works with.

    The argument `package` is ignored: EXTRAS lists the packages.
    """
    if find_spec(module) is None:
        detail = f"the extra `{name}` is not installed: this feature needs optional Python packages"
        raise Problem("not-installed", detail, remedy=describe_extra(name), status=503)
    if problem := _find_version_mismatch(name):
        raise problem


def list_incompatible_extras() -> list[Problem]:
    """The extras that are installed in a version that this program does not work with."""
    return [problem for name in EXTRAS if (problem := _find_version_mismatch(name))]


def _find_version_mismatch(name: str) -> Problem | None:
    for requirement in EXTRAS[name]:
        # "a2a-sdk[http-server]>=1.4,<2" splits into "a2a-sdk" and ">=1.4,<2".
        package, bounds = re.split(r"(?:\[.*\])?(?=[<>=])", requirement, maxsplit=1)
        try:
            installed = metadata.version(package)
        except metadata.PackageNotFoundError:
            continue
        if not all(
            _COMPARE[sign](_parse_version(installed), _parse_version(bound))
            for sign, bound in re.findall(r"([<>=]+)([\d.]+)", bounds)
        ):
            detail = (
                f"the extra `{name}` needs {requirement}, and {package} {installed} is installed"
            )
            return Problem("not-installed", detail, remedy=describe_extra(name), status=503)
    return None


def _parse_version(version: str | None) -> tuple[int, ...]:
    """The first three numbers of a version."""
    return (*map(int, re.findall(r"\d+", version or "")), 0, 0, 0)[:3]


def describe_extra(name: str, package: str = "") -> str:
    """The command that installs or upgrades the extra `name`, and in a source tree its make target.

    `package` is not used.
    """
    wanted = " ".join(f"'{requirement}'" for requirement in EXTRAS[name])
    by_make = (
        f"make setup-{name}, or: " if _is_source_tree() and (_TREE / "Makefile").exists() else ""
    )
    return f"{by_make}{_describe_installer()} {wanted}"


def make_command(module: str) -> list[str]:
    """The command line that runs one of Econode's modules in a new Python process.

    -P keeps Python from importing from the current folder, where a user may have their own
    `node.py`. PYTHONPATH may name such a folder, too. If it is set, the module is started through
    `econode_command`, which searches those folders last.
    """
    launcher = ["econode_command"] if os.environ.get("PYTHONPATH") else []
    return [sys.executable, "-P", "-m", *launcher, module]
