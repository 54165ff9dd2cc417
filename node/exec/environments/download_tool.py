"""A script that downloads a URL to a path, and checks the file's SHA-256."""

import hashlib
import os
import shutil
import sys
from base64 import b64encode
from http.client import HTTPException
from urllib.parse import unquote_to_bytes, urlsplit
from urllib.request import Request, urlopen

URL_VARIABLE = "DOWNLOAD_URL"
"""The URL may hold a password, and all of the machine's users can read arguments."""
_SOCKET_TIMEOUT_SECONDS = 120


class DownloadFailed(Exception):
    """The file is missing or wrong. The message says why."""


def _make_request(url: str) -> Request:
    parts = urlsplit(url)
    login, _, host = parts.netloc.rpartition("@")
    request = Request(parts._replace(netloc=host).geturl(), headers={"User-Agent": "econode"})
    if login:  # urllib would take it for a part of the host, and print it in its error
        pair = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
        request.add_unredirected_header("Authorization", f"Basic {b64encode(pair).decode()}")
    return request


def download(url: str, path: str, expected: str, timeout_s: float) -> None:
    """Write the new file `path`, whose SHA-256 must be `expected`. Raises DownloadFailed."""
    name = os.path.basename(path)
    try:
        with urlopen(_make_request(url), timeout=timeout_s) as source, open(path, "x+b") as file:
            shutil.copyfileobj(source, file)
            file.seek(0)
            actual = hashlib.file_digest(file, "sha256").hexdigest()
    except (OSError, HTTPException, ValueError) as error:
        raise DownloadFailed(f"{name} cannot be downloaded from its channel: {error}") from None
    if actual != expected:
        raise DownloadFailed(f"expected the hash {expected} for {name}, got {actual}")


if __name__ == "__main__":
    try:
        download(os.environ[URL_VARIABLE], sys.argv[1], sys.argv[2], _SOCKET_TIMEOUT_SECONDS)
    except DownloadFailed as failure:
        sys.exit(str(failure))
