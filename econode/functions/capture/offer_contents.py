"""Uploads the contents of offered files to the buyer's node, small ones in bundles."""

import os
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from econode.errors import Error
from econode.formats.file_list import NamedFile
from econode.formats.folder_listing import (
    BUNDLE_NAME,
    FolderEntry,
    encode_member_header,
    make_content_name,
)
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.capture.store import ScratchStore
from econode.project.environment_secrets import Secrets, contains_credentials
from econode.project.image_files import is_image_head

SMALL_BYTES = 256 << 10
_BUNDLE_FILES_MIN = 9
_READ_BYTES = 1 << 20

Version = tuple[str, FolderEntry]
"""One version of a file: its relative path, with its size and times."""
Group = frozenset[Version]
"""The files of one upload: a single file, or a bundle."""


class ContentUploader:
    """Groups and uploads the offered files of one Executor, and remembers the uploads."""

    def __init__(self, rules: OfferRules, store: ScratchStore) -> None:
        self._rules = rules
        self._store = store
        self._sendable: dict[Version, bool] = {}
        self._uploaded: dict[Group, NamedFile] = {}
        self._latest_group: dict[Version, Group] = {}

    def may_send(self, version: Version, secrets: Secrets) -> bool:
        """Whether a file is offered and readable, and holds no key unless the user has named it."""
        if version not in self._sendable:
            path = os.path.join(self._rules.folder, version[0])
            if not self._rules.is_offered(path):
                return False
            with suppress(OSError), open(path, "rb") as file:
                is_named = path in self._rules.roots
                head = file.read(_READ_BYTES)
                is_private = contains_credentials(head, secrets) or is_image_head(head)
                self._sendable[version] = is_named or not is_private
        return self._sendable.get(version, False)

    def group(self, files: Mapping[str, FolderEntry], count_max: int) -> list[Group]:
        """Divide files into at most `count_max` groups, reusing uploaded groups where possible."""
        ungrouped = set(files.items())
        groups = []
        earlier = {
            self._latest_group[version] for version in ungrouped if version in self._latest_group
        }
        for group in sorted(earlier, key=len, reverse=True):
            if group <= ungrouped:
                groups.append(group)
                ungrouped -= group
        small = {(name, entry) for name, entry in ungrouped if entry.size <= SMALL_BYTES}
        # Files that an earlier call had, too, are likely to come together again.
        repeated = {version for version in small if version in self._latest_group}
        for bundle in (repeated, small - repeated):
            if len(bundle) >= _BUNDLE_FILES_MIN:
                groups.append(frozenset(bundle))
                ungrouped -= bundle
        groups += (frozenset([version]) for version in ungrouped)
        groups.sort(key=lambda group: (-sum(entry.size for _, entry in group), min(group)))
        if len(groups) > count_max:
            separate_count = count_max * 3 // 4  # so that the next few files need no new bundle
            groups[separate_count:] = [frozenset().union(*groups[separate_count:])]
        return groups

    def upload(self, group: Group) -> NamedFile:
        """Upload a group once, as a single file or as a bundle. Raises Error."""
        if group not in self._uploaded:
            try:
                self._uploaded[group] = self._put(sorted(group))
            except OSError as error:
                raise Error("file-unreadable", f"an offered file cannot be sent: {error}") from None
            self._latest_group.update(dict.fromkeys(group, group))
        return self._uploaded[group]

    def _put(self, files: list[Version]) -> NamedFile:
        folder = Path(self._rules.folder)
        if len(files) == 1:
            name, _ = files[0]
            return self._store.put(folder / name)._replace(name=make_content_name(name))
        with tempfile.NamedTemporaryFile(dir=self._store.scratch) as bundle:
            for name, entry in files:
                bundle.write(encode_member_header(name, entry.size))
                bytes_left = entry.size
                with open(folder / name, "rb") as file:
                    while part := file.read(min(bytes_left, _READ_BYTES)):
                        bytes_left -= bundle.write(part)
                if bytes_left:
                    raise OSError(f"{name} has shrunk while it was read")
            bundle.flush()
            return self._store.put(Path(bundle.name))._replace(name=BUNDLE_NAME)
