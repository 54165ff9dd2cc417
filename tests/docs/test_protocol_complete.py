"""The protocol's pages tell every message, and what the grammar (docs/spec/protocol.cddl) leaves
out.

The grammar is written from the program and has the fields with their types. So a table of fields
stands only where they need words, or have defaults of their own. It is whole and right then:
`| `field` | CBOR type | meaning |` below a heading that names the struct.
"""

import re

import msgspec
import pytest
from msgspec import inspect as types

from protocols.ledger.statefile import StateRecord
from tests.docs.wire import DOCUMENTS, ROOT, describe_fields, list_structs

STRUCTS = list_structs()
TEXT = "\n".join(path.read_text(encoding="utf-8") for path in DOCUMENTS)
FIELD_ROW = re.compile(r"^\| `(\w+)` \| ([^|]+) \| [^|]+ \|$")
FIRST_CELLS = re.findall(r"^\| (`[^|]+) \|", TEXT, re.M)
KINDS = sorted({str(s.__struct_config__.tag) for s in STRUCTS.values() if s.__struct_config__.tag})
DEFAULTS = {"semantics": 1, "verification": "exact", "terms": STRUCTS["TaskTerms"]()}
"""What docs/spec/protocol.md tells once for all structs."""
REFUSED = re.compile(r'Refused\(\s*"(\w+)"')


def read_tables() -> dict[str, dict[str, str]]:
    """Struct -> field -> type, as the pages tell them."""
    found: dict[str, dict[str, str]] = {}
    name = ""
    for line in TEXT.splitlines():
        if line.startswith("#"):
            heading = re.search(r"`(\w+)`", line)
            name = heading[1] if heading and heading[1] in STRUCTS else ""
        elif name and (row := FIELD_ROW.match(line)):
            found.setdefault(name, {})[row[1]] = row[2]
    return found


TABLES = read_tables()


def has_own_defaults(kind: type[msgspec.Struct]) -> bool:
    """True if an absent field is neither nothing nor what it is everywhere."""
    fields = [field for field in types.type_info(kind).fields if not field.required]
    values = {field.encode_name: field.default for field in fields}
    return any(
        value and value not in (msgspec.NODEFAULT, DEFAULTS.get(name))
        for name, value in values.items()
    )


@pytest.mark.parametrize("kind", KINDS)
def test_kind_is_told(kind):
    assert any(f"`{kind}`" in cell for cell in FIRST_CELLS), (
        f"give `{kind}` a row in a table of docs/spec/protocol*.md"
    )


@pytest.mark.parametrize("name", TABLES)
def test_table_has_every_field_and_type(name):
    assert TABLES[name] == describe_fields(STRUCTS[name])


def test_structs_with_defaults_of_their_own_have_a_table():
    assert {name for name, kind in STRUCTS.items() if has_own_defaults(kind)} <= set(TABLES)


def test_reasons_of_refusals_are_told():
    files = (ROOT / "protocols" / "ledger").rglob("*.py")
    reasons = {reason for path in files for reason in REFUSED.findall(path.read_text())}
    assert len(reasons) > 100
    table = (ROOT / "docs" / "spec" / "protocol-tables.md").read_text(encoding="utf-8")
    of_items = {"not_a_voter", "invalid_ballot", "ballot_counted", "above_cap", "too_few_seats"}
    assert [name for name in sorted(reasons | of_items) if f"| `{name}` |" not in table] == []


def test_transport_names_every_protocol_id():
    sources = "\n".join(path.read_text() for path in (ROOT / "protocols").rglob("*.py"))
    features = re.findall(r'^FEATURE = "([\w-]+)"', sources, re.M)
    transport = TEXT.partition("## 2. Transport")[2].partition("\n## ")[0]
    assert len(features) >= 5
    assert [feature for feature in features if f"`/{feature}`" not in transport] == []


def test_every_key_of_the_state_is_told_as_required_or_optional():
    page = (ROOT / "docs" / "spec" / "protocol-operations.md").read_text(encoding="utf-8")
    tables = re.findall(r"^\| key \| holds \|\n((?:\|.*\n)+)", page, re.M)
    cells = (" ".join(re.findall(r"^\| (`[^|]+) \|", table, re.M)) for table in tables)
    required, optional = (set(re.findall(r"`(\w+)`", names)) for names in cells)
    fields = msgspec.structs.fields(StateRecord)
    assert required == {field.name for field in fields if field.required}
    assert optional == {field.name for field in fields if not field.required}
