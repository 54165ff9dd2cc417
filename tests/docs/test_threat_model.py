"""docs/spec/threat-model.md gives the odds that hold: every number of its table is computed
again."""

import re
from math import comb

import pytest

from protocols.pbft.committee import compute_faults, compute_quorum
from tests.docs.wire import ROOT

TEXT = (ROOT / "docs" / "spec" / "threat-model.md").read_text(encoding="utf-8")
ODDS = re.findall(r"^\| (\d+) \| (\d+) \| (\d+) \| ([\d.]+) % \| ([\d.]+) % \|$", TEXT, re.M)


def compute_captured(n: int, bad: float) -> float:
    """P(more than f of n members are bad), each with probability `bad`."""
    f = compute_faults(n)
    return sum(comb(n, k) * bad**k * (1 - bad) ** (n - k) for k in range(f + 1, n + 1))


def compute_captured_drawn(n: int, bad: int, population: int) -> float:
    """The same for n drawn without replacement from a population with `bad` bad ones."""
    f = compute_faults(n)
    ways = sum(comb(bad, k) * comb(population - bad, n - k) for k in range(f + 1, n + 1))
    return ways / comb(population, n)


@pytest.mark.parametrize(("n", "f", "q", "captured", "drawn"), ODDS)
def test_odds_are_the_formulas(n, f, q, captured, drawn):
    size = int(n)
    assert (int(f), int(q)) == (compute_faults(size), compute_quorum(size))
    for shown, exact in (
        (captured, compute_captured(size, 0.2)),
        (drawn, compute_captured_drawn(size, 200, 1_000)),
    ):
        digits = len(shown.partition(".")[2])
        assert f"{100 * exact:.{digits}f}" == shown


def test_all_four_sizes_are_shown():
    assert [int(row[0]) for row in ODDS] == [4, 7, 31, 100]


def test_every_protection_names_the_tests_that_hold_it():
    """That they exist is the matter of test_links.py."""
    tables = re.findall(r"^\|.* tests \|\n\|[-|]+\n((?:\|.*\n)+)", TEXT, re.M)
    rows = [row for table in tables for row in table.splitlines()]
    assert len(tables) == 3
    unheld = [row for row in rows if not re.search(r"\| (`tests/.*`|none: .+) \|$", row)]
    assert unheld == []
