"""Each feature says what becomes of its files when the ledger loses history."""

from importlib import import_module

import pytest

from node.features import FEATURES
from node.features.recovery.side_files import list_rewinders
from tests.features.recovery.side_files import SCENES

pytestmark = pytest.mark.registry


@pytest.mark.parametrize("name", FEATURES)
def test_each_file_is_rewound_or_has_a_reason_to_stay(name):
    feature = import_module(f"node.features.{name}.feature").FEATURE
    declared = {file for file, fate in feature.on_cut.items() if fate}
    assert declared == {*feature.files, *feature.databases}, "name each file in `Feature.on_cut`"


def test_each_rewound_file_has_a_scene():
    assert list_rewinders().keys() == SCENES.keys(), "see tests/features/recovery/side_files.py"
