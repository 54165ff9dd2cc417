"""Unpacks, in a seller's sandbox, the files that come with a buyer's function.

A buyer pays a seller to run a Python function; the function and its files together are a job. The
files come as one ZIP archive. It holds the installed packages that the seller cannot download
because they have no wheel, and the buyer's own packages with their data files and metadata.
"""

import io
import os
import sys
import tempfile
import zipfile
from typing import NamedTuple

from econode.runtime.own_modules import MODULES
from econode.runtime.surroundings import SURROUNDINGS

SITE, OWN = "site", "own"
"""The archive's two folders.

`SITE` has the installed packages, and goes onto `sys.path`. `OWN` has the buyer's own packages, at
their paths below the root of the buyer's file system.
"""


class Carried(NamedTuple):
    """A ZIP archive of packages. `folders` are the paths that the buyer's own packages in the
    archive have on the buyer's machine."""

    archive: bytes = b""
    folders: tuple[str, ...] = ()

    def unpack(self) -> None:
        """Extract the archive, and use its files instead of an earlier job's."""
        if MODULES.mirror and (site := f"{os.path.dirname(MODULES.mirror)}/{SITE}") in sys.path:
            sys.path.remove(site)
        MODULES.mirror = ""
        MODULES.mirrored = self.folders
        if self.archive:
            folder = os.path.realpath(tempfile.mkdtemp())
            with zipfile.ZipFile(io.BytesIO(self.archive)) as archive:
                archive.extractall(folder)
            sys.path.append(f"{folder}/{SITE}")
            MODULES.mirror = f"{folder}/{OWN}"
        SURROUNDINGS.mirror = MODULES.mirror
        SURROUNDINGS.carried = self.folders
