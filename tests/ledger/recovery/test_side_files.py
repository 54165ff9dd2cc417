"""Each feature says what becomes of its files when the ledger loses history."""

import pytest

from node.feature_list import import_from_features
from node.ledger.recovery.side_files import list_rewinders
from tests.ledger.recovery.side_files import SCENES

pytestmark = pytest.mark.registry


@pytest.mark.parametrize("module", list(import_from_features("feature")), ids=lambda x: x.__name__)
def test_each_file_is_rewound_or_has_a_reason_to_stay(module):
    feature = module.FEATURE
    declared = {file for file, fate in feature.on_cut.items() if fate}
    assert declared == {*feature.files, *feature.databases}, "name each file in `Feature.on_cut`"


def test_each_rewound_file_has_a_scene():
    assert list_rewinders().keys() == SCENES.keys(), "see tests/ledger/recovery/side_files.py"
