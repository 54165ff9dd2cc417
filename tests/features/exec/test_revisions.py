"""The abilities that each revision of the messages about commands stands for."""

import pytest
from msgspec.structs import asdict

from econode.formats.commands.revisions import REVISION, BuyerAbilities, SellerAbilities

FIRST = {"keeps_cache", "can_forget", "mounts_includes", "starts_in_subfolder"}
SECOND = FIRST | {"installs_tools"}
THIRD = SECOND | {
    "has_queue",
    "lends_idle_cores",
    "runs_arrays",
    "has_streams",
    "stores_offered_chunks",
}


def list_true(abilities):
    return {name for name, is_able in asdict(abilities).items() if is_able}


@pytest.mark.parametrize(
    ("revision", "of_seller", "of_buyer"),
    [
        (0, set(), set()),
        (1, FIRST, {"manages_outside_files"}),
        (2, SECOND, {"manages_outside_files"}),
        (3, THIRD, {"manages_outside_files", "renews_tab", "opens_streams", "declines_gpus"}),
    ],
)
def test_each_revision_has_its_abilities(revision, of_seller, of_buyer):
    assert list_true(SellerAbilities.from_revision(revision)) == of_seller
    assert list_true(BuyerAbilities.from_revision(revision)) == of_buyer


@pytest.mark.parametrize("revision", [REVISION, REVISION + 1])
@pytest.mark.parametrize("kind", [SellerAbilities, BuyerAbilities])
def test_this_release_and_later_ones_have_all_abilities(kind, revision):
    assert all(asdict(kind.from_revision(revision)).values())
