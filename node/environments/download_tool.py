"""A script that downloads a URL to a path, and checks the file's SHA-256."""

import hashlib
import os
import shutil
import sys
from http.client import HTTPException
from urllib.request import Request, urlopen

_SOCKET_TIMEOUT_SECONDS = 120


def _download(url: str, path: str, expected: str) -> None:
    name = os.path.basename(path)
    request = Request(url, headers={"User-Agent": "econode"})
    try:
        with urlopen(request, timeout=_SOCKET_TIMEOUT_SECONDS) as source, open(path, "x+b") as file:
            shutil.copyfileobj(source, file)
            file.seek(0)
            actual = hashlib.file_digest(file, "sha256").hexdigest()
    except (OSError, HTTPException) as error:
        sys.exit(f"{name} cannot be downloaded from conda-forge: {error}")
    if actual != expected:
        sys.exit(f"expected the hash {expected} for {name}, got {actual}")


if __name__ == "__main__":
    _download(*sys.argv[1:])
