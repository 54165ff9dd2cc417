"""Recognises inputs and results that name files. The module needs only the standard library.

Large files do not travel inside a task's input or result. They are transferred separately, and the
input or result begins with a list of their names, sizes and hashes (`file_list.py`).
"""

import re
from pathlib import PurePath

from econode.formats.file_list import LABEL, InvalidFileList, NamedFile, decode_with_files


def find_files(data: bytes) -> list[NamedFile]:
    """Return the files that a task's input or result names; none for any other bytes."""
    try:
        return decode_with_files(data)[0] if data.startswith(LABEL) else []
    except InvalidFileList:
        return []


def find_extension(name: str) -> str:
    """Return the extension of an untrusted file name, with its dot; empty unless alphanumeric."""
    extension = PurePath(name).suffix
    if re.fullmatch(r"\.[A-Za-z0-9]{1,12}", extension):
        return extension
    return ""
