"""Shows a tree of `images.make_system` as a buyer's system, with its files served through FUSE."""

import os
from functools import cache

import pytest
import trio

from econode.exec.formats.manifest import EntryKind, ManifestEntry, make_key
from econode.exec.formats.system_messages import BLOCK_BYTES
from node.sandbox.containers.fuse import FuseServer
from node.sandbox.containers.fuse_trial import find_fuse_obstacle
from node.sandbox.containers.spec import BuyerSystem, ShownPart
from node.sandbox.containers.trees import ListedTree

_find_obstacle = cache(find_fuse_obstacle)
_SOURCES = {}
"""The path of a file for each recipe."""


def require_fuse():
    if obstacle := _find_obstacle("/usr"):
        pytest.skip(f"no FUSE: {obstacle}")


def list_tree(top):
    entries = []
    for location in top.rglob("*"):
        path = bytes(location.relative_to(top))
        if location.is_symlink():
            entries.append(ManifestEntry(path, EntryKind.LINK, os.readlink(bytes(location))))
        elif location.is_dir():
            entries.append(ManifestEntry(path, EntryKind.FOLDER))
        else:
            data = location.read_bytes()
            blocks = (data[x : x + BLOCK_BYTES] for x in range(0, len(data), BLOCK_BYTES))
            recipe = b"".join(map(make_key, blocks))
            _SOURCES[recipe] = str(location)
            entries.append(
                ManifestEntry(path, EntryKind.FILE, recipe, location.stat().st_mode & 0o777, 10**9)
            )
    return ListedTree(sorted(entries, key=lambda entry: entry.path))


@cache
def _list_parts(top):
    return [ShownPart(f"/{x.name}", list_tree(x), None) for x in top.iterdir()]


class Supply:
    """Serves each file at once, except those whose names are `withheld`."""

    def __init__(self, parts, withheld=()):
        self.withheld = set(withheld)
        self.misses = []
        trees = [part.tree for part in parts]
        self.server = FuseServer(trees, self._locate, lambda *x: self.misses.append(x), list)

    def _locate(self, entry):
        is_withheld = os.path.basename(entry.path).decode() in self.withheld
        return "/absent" if is_withheld else _SOURCES[entry.content]

    def check(self):
        assert not self.server.failure

    async def watch(self):
        await trio.sleep_forever()


def make_buyer_system(top, more_parts=(), links=None, withheld=()):
    require_fuse()
    parts = [*_list_parts(top), *more_parts]
    return BuyerSystem(parts, links or {}, Supply(parts, withheld))
