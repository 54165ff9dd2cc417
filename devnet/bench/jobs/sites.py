"""The simulated networks between the machines of the benchmark scenarios.

Either all nodes run on loopback, or each runs behind its own NAT router.
"""

import csv
import io
import json
import os
import zipfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from importlib.metadata import distribution
from pathlib import Path
from typing import Protocol

from devnet.manifest import choose_addresses
from devnet.namespaces import Internet
from node.home.config_edits import set_key
from node.home.folder import Home

_PORT = 4710
_UV_SETTINGS = "UV_CONFIG_FILE"


class BenchSite(Protocol):
    """The network between the owners' machines."""

    reachable: Collection[str]
    """The machines that others can dial."""

    def enter(self, name: str) -> AbstractContextManager[None]:
        """A context manager: the processes and connections that its block starts are on this
        machine."""

    def list_options(self, name: str) -> list[str]:
        """The address options that this machine's owner gives to `econode up` or `econode join`."""

    def move(self, name: str, home: Home) -> None:
        """Change the address of a machine whose node is stopped."""


class Loopback:
    """A site at which all nodes run on this machine's loopback, each on its own port."""

    def __init__(self, names: Sequence[str]) -> None:
        self.reachable: Collection[str] = names
        self._spare, *addresses = choose_addresses(len(names) + 1)
        self._addresses = dict(zip(names, addresses, strict=True))

    def enter(self, name: str) -> AbstractContextManager[None]:
        return nullcontext()

    def list_options(self, name: str) -> list[str]:
        return ["--listen", self._addresses[name]]

    def move(self, name: str, home: Home) -> None:
        self._addresses[name], self._spare = self._spare, self._addresses[name]
        set_key(home.config_path, "network", "listen", [self._addresses[name]])


class Routers:
    """A site with a NAT router for each machine. `reachable` machines get a forwarded port."""

    def __init__(self, internet: Internet, reachable: Collection[str]) -> None:
        self.internet = internet
        self.reachable = reachable
        for name in reachable:
            internet.forward(name, _PORT)

    def enter(self, name: str) -> AbstractContextManager[None]:
        return self.internet.enter(name)

    def list_options(self, name: str) -> list[str]:
        address = f"{self.internet.addresses[name]}:{_PORT}"
        return ["--address", address] if name in self.reachable else []

    def move(self, name: str, home: Home) -> None:
        self.internet.renumber(name)


@contextmanager
def open_routers(
    names: Sequence[str],
    reachable: Collection[str],
    folder: Path,
    lines: Mapping[str, tuple[float, float]] | None = None,
) -> Iterator[Routers]:
    """Put each machine behind a NAT router. Raises Problem without network namespaces."""
    with closing(Internet(names, lines)) as internet:
        internet.build()
        with replace_index(folder / "wheels"):
            yield Routers(internet, reachable)


@contextmanager
def replace_index(folder: Path) -> Iterator[None]:
    """During the block, make uv install from a local folder instead of a package index.

    No index can be reached from behind the routers. The folder holds cloudpickle, the one package
    that every function needs.
    """
    folder.mkdir()
    _pack_installed("cloudpickle", folder)
    settings = folder / "uv.toml"
    before = os.environ.get(_UV_SETTINGS)
    settings.write_text(f"no-index = true\nfind-links = [{json.dumps(str(folder.resolve()))}]\n")
    os.environ[_UV_SETTINGS] = str(settings.resolve())
    try:
        yield
    finally:
        del os.environ[_UV_SETTINGS]
        if before is not None:
            os.environ[_UV_SETTINGS] = before


def _pack_installed(name: str, folder: Path) -> None:
    """Make a wheel of an installed package that is pure Python."""
    package = distribution(name)
    record = io.StringIO()
    stem = f"{name}-{package.version}"
    rows = csv.writer(record)
    with zipfile.ZipFile(folder / f"{stem}-py3-none-any.whl", "w") as wheel:
        for file in package.files or ():
            if file.hash and file.name not in ("INSTALLER", "REQUESTED"):
                wheel.writestr(str(file), file.read_binary())
                rows.writerow((file, f"{file.hash.mode}={file.hash.value}", file.size))
        rows.writerow((f"{stem}.dist-info/RECORD", "", ""))
        wheel.writestr(f"{stem}.dist-info/RECORD", record.getvalue())
