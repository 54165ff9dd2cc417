"""Edits a valid config.toml in place, and preserves its comments and file mode."""

import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import tomlkit

from econode.machine.syncing import write_atomic
from node.home.config_file import CONFIG_BYTES_MAX, load_config
from node.text.files import read_text


def set_key(path: Path, section: str, key: str, value: object) -> None:
    """Set one key of a section. Raises Problem."""
    set_keys(path, {(section, key): value})


def set_keys(path: Path, values: Mapping[tuple[str, str], object]) -> None:
    """Set several values, by section and key, in one write. Raises Problem."""
    with _edit(path) as document:
        for (section, key), value in values.items():
            document.setdefault(section, {})[key] = value


def remove_offers(path: Path, target: str) -> None:
    """Remove the [[capability]] tables whose `target` is this one. Raises Problem."""
    with _edit(path) as document:
        offers = document.get("capability", [])
        for index in reversed(range(len(offers))):
            if offers[index].get("target") == target:
                del offers[index]
        if not offers:  # an empty `capability = []` would forbid later [[capability]] tables
            document.pop("capability", None)


def set_buyers(path: Path, target: str, buyers: tuple[str, ...]) -> None:
    """Set `buyers` in the [[capability]] tables whose `target` is this one. Raises Problem."""
    with _edit(path) as document:
        for offer in document.get("capability", []):
            if offer.get("target") == target:
                offer["buyers"] = list(buyers)


def set_programs_if_unset(path: Path, target: str, *, allowed: bool) -> None:
    """Set `programs` in the [[capability]] tables that have this `target` and lack the key.

    Raises Problem.
    """
    with _edit(path) as document:
        for offer in document.get("capability", []):
            if offer.get("target") == target:
                offer.setdefault("programs", allowed)


def set_model_server(path: Path, url: str, table: dict[str, Any] | None) -> None:
    """Replace the [[model_server]] with this address; None removes it. Raises Problem."""
    with _edit(path) as document:
        servers = document.get("model_server", [])
        for index in reversed(range(len(servers))):
            if servers[index].get("url") == url:
                del servers[index]
        if not servers:  # an empty `model_server = []` would forbid later tables
            document.pop("model_server", None)
        if table is not None:
            document.setdefault("model_server", tomlkit.aot()).append({"url": url} | table)


@contextmanager
def _edit(path: Path) -> Iterator[Any]:
    load_config(path)  # raises if the file is invalid
    before = read_text(path, CONFIG_BYTES_MAX)
    document = tomlkit.parse(before)
    yield document
    if (after := tomlkit.dumps(document)) != before:
        write_atomic(path, after.encode(), mode=stat.S_IMODE(path.stat().st_mode))
