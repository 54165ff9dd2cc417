"""A class's name is found once in the source, so that a search for it leads to one thing."""

import re
from collections import Counter
from pathlib import Path

from tests.tidy_rules import LAYERS

ROOT = Path(__file__).resolve().parent.parent
GENERATED = ROOT / "econode" / "responses.py"
PUBLISHED = """
Accepted Account Add Allowance Applicant Auction AuctionAward AuctionBid Bond Border Capability Card
Cell CellWritten Committee Crossing Done Follow Forget InputRejected Invitation ListedModel Note
Note Offer Offer Offered Offered Outcome Output Poll Poll Pool Pool Ready Rules Score StateRecord
Status Step Summary Task Transfer Unbonding Variable Variable
"""
"""Names that are shared with a published one: of the Python reference, the OpenAPI document, MCP's
schemas, the protocol's grammar, the vectors, or pickles. This list may only shrink."""


def find_twins(sources):
    """The further uses of each public name that several classes have."""
    names = Counter(
        name for text in sources for name in re.findall(r"^class ([A-Z]\w*)", text, re.M)
    )
    return names - Counter(set(names))


def test_no_two_classes_share_a_name():
    paths = (path for layer in LAYERS for path in (ROOT / layer).rglob("*.py"))
    twins = find_twins(path.read_text() for path in paths if path != GENERATED)
    assert twins == Counter(PUBLISHED.split())


def test_a_twin_is_noticed():
    assert find_twins(["class A: ...\nclass _B: ...", "class A(C): ...\nclass _B: ..."]) == {"A": 1}
