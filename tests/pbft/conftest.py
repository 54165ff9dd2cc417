"""Saves the work that the members of a world, and the worlds of a file, have in common."""

from functools import lru_cache

import pytest

from identity import keys

REMEMBERED_MAX = 20_000


@pytest.fixture(scope="module", autouse=True)
def _compute_signatures_once():
    """Ed25519 is deterministic, and all worlds have the same keys. Each distinct signature is still
    made and checked by libsodium."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(keys, "_fits", lru_cache(REMEMBERED_MAX)(keys._fits))
        patch.setattr(keys.PrivateKey, "sign", lru_cache(REMEMBERED_MAX)(keys.PrivateKey.sign))
        yield
