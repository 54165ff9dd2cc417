"""Writes a part of a system as a real folder, once all of its files have arrived.

The files are hard links to the stored contents, so they take no room of their own. A link shares
its mode and time with the others, so a content that is listed with several needs copies.
"""

import errno
import os
import shutil
from pathlib import Path

from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes
from node.exec.system.contents import DISK_BLOCK_BYTES, Contents, count_disk_bytes
from node.exec.system.listing import SystemListing
from node.sandbox.containers.spec import get_container_uid_gid

_NAME_BYTES = 512
"""The room that a name and its inode may take."""
_INLINE_BYTES_MAX = 59
"""A link with a longer target takes a block."""


def _count_frame_bytes(listing: SystemListing) -> int:
    """The room for the names, folders and links."""
    links = sum(
        x.kind is EntryKind.LINK and len(x.content) > _INLINE_BYTES_MAX for x in listing.entries
    )
    return len(listing.entries) * _NAME_BYTES + (len(listing.children) + links) * DISK_BLOCK_BYTES


def estimate_tree_bytes(listing: SystemListing) -> int:
    """The room that a tree takes besides the contents, unless older trees share them."""
    total = _count_frame_bytes(listing)
    versions: dict[bytes, tuple[int, int]] = {}
    for entry in listing.entries:
        version = entry.mode, entry.modified_ns
        if entry.recipe and versions.setdefault(entry.content, version) != version:
            total += count_disk_bytes(count_bytes(entry.content))
    return total


def write_tree(listing: SystemListing, contents: Contents, top: Path, bytes_max: int) -> int:
    """Create the folder `top`, and return the room that it takes. Raises OSError."""
    total = _count_frame_bytes(listing)
    prefix = bytes(top) + b"/"
    _make_folder(prefix)
    for entry in listing.entries:
        path = prefix + entry.path
        if entry.kind is EntryKind.FOLDER:
            _make_folder(path)
        elif entry.kind is EntryKind.LINK:
            os.symlink(entry.content, path)
        elif not entry.content:
            os.close(os.open(path, os.O_CREAT | os.O_EXCL, 0o600))
            _set_version(path, entry)
        elif not _link(entry, contents, path):
            if (total := total + count_disk_bytes(count_bytes(entry.content))) > bytes_max:
                raise OSError(0, "its disk, or the part of it for commands, is full")
            shutil.copyfile(contents.locate(entry), path)
            _set_version(path, entry)
    for entry in listing.entries:
        if entry.kind is EntryKind.FOLDER:
            os.utime(prefix + entry.path, ns=(entry.modified_ns, entry.modified_ns))
    return total


def _make_folder(path: bytes) -> None:
    os.mkdir(path)
    os.chmod(path, 0o755)  # whatever the node's umask is
    _give_away(path)


def _give_away(path: bytes | str) -> None:
    """Under an overlay, a container's user can change only its own files."""
    if owner := get_container_uid_gid():
        os.chown(path, *owner)


def _set_version(path: bytes | str, entry: ManifestEntry) -> None:
    _give_away(path)
    os.chmod(path, entry.mode | 0o444)
    os.utime(path, ns=(entry.modified_ns, entry.modified_ns))


def _link(entry: ManifestEntry, contents: Contents, path: bytes) -> bool:
    source = contents.locate(entry)
    try:
        status = os.stat(source)
    except FileNotFoundError:
        contents.confirm(entry)
        raise OSError(0, "it no longer has a part of your system; run the command again") from None
    if (status.st_mode & 0o777, status.st_mtime_ns) != (entry.mode | 0o444, entry.modified_ns):
        if status.st_nlink > 1:
            return False
        _set_version(source, entry)
    try:
        os.link(source, path)
    except OSError as error:
        if error.errno not in (errno.EMLINK, errno.EPERM):  # too many links, or none possible
            raise
        return False
    return True
