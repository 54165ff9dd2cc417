"""A copy of the program with a raised minor version: what its next release could be.

It executes the next version of the semantics, in which each operation costs twice the fee and a
transfer may carry a note, and it says one thing more in a hop message.
"""

import shutil
from pathlib import Path

from protocols.ledger.semantics import SUPPORTED
from tests.system.network import ROOT

RELEASE = "99.1.0"
PACKAGES = ("econode", "identity", "crdt", "protocols", "node", "devnet")
NEXT = SUPPORTED + 1
VERSION = f'    RulesVersion({NEXT}, "twice the fee, and transfers with a note"),\n'
TWICE = f"books.parameters.operation_fee * (1 + (books.semantics >= {NEXT}))"
PATCHES = {
    "econode/version.py": [
        ("        return metadata.version(distribution)", f'        return "{RELEASE}"'),
    ],
    "protocols/ledger/semantics.py": [
        ("    RevealWork,\n)", "    RevealWork,\n    Transfer,\n)"),
        (")\nADDED", VERSION + ")\nADDED"),
        (
            "ADDED: tuple[Added, ...] = (",
            f'ADDED: tuple[Added, ...] = (Added(Transfer, "note", {NEXT}), ',
        ),
    ],
    "protocols/ledger/operations/operation.py": [
        ('tag="transfer"):', 'tag="transfer", omit_defaults=True):'),
        ("\n\n\nclass Bond(", "\n    note: Name | None = None\n\n\nclass Bond("),
    ],
    "protocols/ledger/members/fees.py": [
        ("    fee = books.parameters.operation_fee\n", f"    fee = {TWICE}\n"),
    ],
    "protocols/messages.py": [
        ("    complains: bool = False\n", '    complains: bool = False\n    mood: str = "well"\n'),
    ],
}


def make_newer(folder: Path) -> Path:
    """Write the copy into `folder`, and return that. Fails where the program has another text."""
    for package in PACKAGES:
        ignore = shutil.ignore_patterns("__pycache__")
        shutil.copytree(ROOT / package, folder / package, ignore=ignore)
    for name in PATCHES:
        (folder / name).write_text(read_patched(name))
    return folder


def read_patched(name: str) -> str:
    text = (ROOT / name).read_text()
    for old, new in PATCHES[name]:
        assert text.count(old) == 1, f"{name}: {old!r}"
        text = text.replace(old, new)
    return text
