"""Stores the API keys of the model servers that config.toml lists. The keys have a private file of
their own, because people paste their configuration into bug reports."""

from pathlib import Path
from typing import Annotated

import msgspec

from node.machine.json_files import read_json, write_json

FILE = "model-keys.json"
FILE_BYTES_MAX = 1 << 20


class _Keys(msgspec.Struct, frozen=True):
    keys: dict[str, Annotated[str, msgspec.Meta(pattern=r"^[!-~]*\Z")]]


def read_keys(home: Path) -> dict[str, str]:
    """The keys by the servers' addresses. Raises Problem."""
    effect_of_damage = (
        "each server that has a key then needs `econode serve --openai URL --permanent` again"
    )
    stored = read_json(home / FILE, _Keys, FILE_BYTES_MAX, effect_of_damage)
    return {} if stored is None else stored.keys


def set_key(home: Path, url: str, key: str) -> None:
    """Store a server's key; an empty one removes it. Raises Problem."""
    before = read_keys(home)
    after = {address: value for address, value in (before | {url: key}).items() if value}
    if after != before:
        write_json(home / FILE, _Keys(after))
