"""Lets the tests of one file share the decoded vectors."""

from functools import cache

import pytest

from devnet.vectors import verify


@pytest.fixture(scope="module", autouse=True)
def _decode_once():
    """Decoding the folder takes most of a second. A file with other bytes is decoded anew."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(verify, "decode_file", cache(verify.decode_file))
        yield
