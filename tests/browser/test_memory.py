"""The dashboard's pages on memory: spaces, search, conflicts and quotas. Notes stay text."""

import econode
from tests.browser.pages import PHONE, shoot, show
from tests.browser.test_foreign_text import STRAY, TEXTS
from tests.browser.test_usable import NAMELESS
from tests.system.network import wait_until


def test_a_space_shows_its_notes_conflicts_and_quotas(network, open_page):
    first, second = network.nodes[:2]
    with econode.connect(first.home.path) as ann, econode.connect(second.home.path) as bob:
        address = ann.memory("lab").create()["address"]
        ann.memory("lab").allow(second.peer_id)
        bob.memory("lab").join(address)
        wait_until(lambda: bob.memory("lab").status()["role"] == "writer", "the roster")
        ann.memory("lab").remember("The limit is 40", key="limit", copies=1)
        bob.memory("lab").regard(first.peer_id, "muted")  # or the key would be refused
        notes = [{"text": f"pump {text}", "source": text} for text in TEXTS]
        bob.memory("lab").remember_all([*notes, {"text": "It is 50", "key": "limit"}], copies=1)
        ann.document(TEXTS[6], "lab").count("runs")
    page = open_page(PHONE)
    show(page, "Memory")
    page.get_by_role("link", name="lab", exact=True).click()
    conflicts = page.get_by_role("region", name="notes that disagree")
    conflicts.wait_for()
    assert sorted(conflicts.locator("[data-title=text]").all_inner_texts()) == [
        "It is 50",
        "The limit is 40",
    ]
    assert "10 of 100,000" in page.get_by_role("region", name="quota").inner_text()
    assert page.locator("main img").count() == 0
    assert {kind for kind, _ in page.evaluate(STRAY)} <= {"alone"}
    assert page.evaluate(NAMELESS) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    page.get_by_label("Question").fill("onerror / 100%?")
    page.get_by_role("button", name="Search notes").click()
    hits = page.get_by_role("region", name="The best matches")
    hits.wait_for()
    assert hits.locator("[data-title=text]").all_inner_texts() == [f"pump {TEXTS[6]}"]
    assert hits.locator("[data-title=trust]").inner_text() == "untrusted"
    shoot(page, "memory")
