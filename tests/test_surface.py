"""Ceilings for what every later release must keep working. CONTRIBUTING.md says why."""

import pytest
import typer

from node.commands.tree import app
from node.feature_list import FEATURES
from node.routes.table import ROUTES


def list_commands():
    """The top-level commands, with the hidden ones and the devnet's plugins."""
    root = typer.main.get_command(app)
    return root.list_commands(root.context_class(root))


@pytest.mark.parametrize(
    ("list_all", "ceiling"),
    [
        pytest.param(list_commands, 68, id="commands"),
        pytest.param(lambda: FEATURES, 44, id="features"),
        pytest.param(lambda: ROUTES, 240, id="routes"),
    ],
)
def test_the_permanent_surface_stays_within_its_budget(list_all, ceiling):
    assert len(list_all()) <= ceiling
