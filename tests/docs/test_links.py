"""The pages, headings and files that the manual refers to exist, and its lists are complete."""

import re

import pytest

from tests.docs.wire import MANUAL, ROOT

PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")])
LINK = re.compile(r"\[[^\]]+\]\(([^)\s]+)\)")
CODE = re.compile(r"`[^`\n]*`")
NAMED = re.compile(r"`((?:identity|crdt|protocols|node|devnet|tests|docs|requirements)/[\w./-]+)`")


def list_anchors(text: str) -> set[str]:
    """Anchors of headings, as repository hosts make them."""
    headings = re.findall(r"^#+ (.+)$", text, re.M)
    words = (re.sub(r"[^\w\- ]", "", heading.lower()) for heading in headings)
    return {word.replace(" ", "-") for word in words}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_and_named_files_are_there(page):
    text = page.read_text(encoding="utf-8")
    broken = [name for name in NAMED.findall(text) if not list(ROOT.glob(f"{name.rstrip('/')}*"))]
    for link in LINK.findall(CODE.sub("", text)):
        if "://" in link:
            continue
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in list_anchors(target.read_text())):
            broken.append(link)
    assert broken == []


def test_the_architecture_is_short():
    text = (ROOT / "ARCHITECTURE.md").read_text()
    assert len([word for word in text.split() if word != "|"]) <= 1_200


def test_the_index_links_to_every_page():
    linked = set(LINK.findall((ROOT / "docs/index.md").read_text()))
    assert {page.relative_to(ROOT / "docs").as_posix() for page in MANUAL} - linked == {"index.md"}


def test_the_pages_that_the_code_names_are_there():
    packages = ("econode", "identity", "crdt", "protocols", "node", "devnet")
    sources = (path for package in packages for path in (ROOT / package).rglob("*.py"))
    mention = re.compile(r"\b(docs/[\w/-]+\.(?:md|cddl))(?:#([\w-]+))?")
    named = {found for path in sources for found in mention.findall(path.read_text())}
    assert len(named) > 20
    assert sorted(page for page, _ in named if not (ROOT / page).exists()) == []
    headings = [(page, anchor) for page, anchor in named if anchor]
    assert [x for x in headings if x[1] not in list_anchors((ROOT / x[0]).read_text())] == []
