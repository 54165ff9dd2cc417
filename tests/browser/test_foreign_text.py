"""Whatever others call their things, what stands beside it on the dashboard keeps its place."""

import json
import re

import pytest

from tests.browser.pages import VIEWS, go, shoot, show
from tests.system.holder import OTHER

FOREIGN = frozenset(
    [
        "name",
        "title",
        "text",
        "version",
        "reason",
        "last_error",
        "delivery",
        "network",
        "error",
        "committee_name",
        "lots",
        "alarms",
        "offers",
        "obstacle",
        "frozen_borders",
    ]
)
"""Fields of answers that hold what somebody else wrote."""
OVERRIDE, HEBREW = "gpu\u202e ", "\u05d0\u05d1\u05d2"
TEXTS = [
    OVERRIDE,
    HEBREW,
    f"{HEBREW} 12",
    "a\u200b\u2066\u200f\ufeff\U000e0041b",
    "\x00\x1b[31m\x7f\x9b\x85\u2028\u2029\r\n",
    "e" + "\u0301" * 40,
    "<img src=x onerror=alert(1)>",
    "=1+1",
    "x" * 200,
]
ALWAYS = (OVERRIDE, "<img src=x onerror=alert(1)>")
"""Each text takes half a minute, so the others run only in the full suite."""
STRAY = r"""() => {
  const hidden = /(?![\uFE0E\uFE0F])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/u;
  const found = [];
  for (const place of [document.querySelector("header"), document.querySelector("#alerts"),
    document.querySelector("main")]) {
    const walk = document.createTreeWalker(place, NodeFilter.SHOW_TEXT);
    while (walk.nextNode()) {
      const { nodeValue: text, parentElement: parent } = walk.currentNode;
      const isOurs = !place.matches("header") || text.trim();
      if (isOurs && hidden.test(text)) found.push(["hidden", text]);
      if (/[\u0590-\u05FF]/.test(text) && !(parent.matches("option, svg *")))
        found.push([parent.matches("bdi") ? "alone" : "beside ours", text]);
    }
  }
  for (const each of document.querySelectorAll("[aria-label]"))
    if (hidden.test(each.getAttribute("aria-label"))) found.push(["hidden", each.outerHTML]);
  return found;
}"""


def _rewrite(value, text, key=""):
    if isinstance(value, dict):
        return {name: _rewrite(item, text, name) for name, item in value.items()}
    if isinstance(value, list):
        return [_rewrite(item, text, key) for item in value]
    is_name = key in FOREIGN or (key == "capability" and len(value) < 64)  # else an id
    return text if isinstance(value, str) and is_name else value


@pytest.fixture
def write_everywhere(open_page):
    """A page whose node has `text` wherever others may write."""
    pages = []

    def write(text, **options):
        page = open_page(**options)
        pages.append(page)

        def answer(route):
            response = route.fetch()
            if "json" not in response.headers.get("content-type", ""):
                route.fulfill(response=response)
                return
            document = _rewrite(response.json(), text)
            if "/v1/tabs" in route.request.url:  # the scene makes no calls
                row = {"name": text, "peer": OTHER, "note": text}
                sums = {"role": "buyer", "calls": 1, "total": 1, "cover": 9}
                document |= {"sellers": [row], "tabs": [row | sums | {"under_way": 0}]}
            if "/v1/actors" in route.request.url:  # nor does it deploy actors
                group = {"holder": None, "state": "running", "copies": [], "hosts": []}
                document["deployments"] = [{"name": text, "owner": OTHER, "groups": [group]}]
            route.fulfill(response=response, body=json.dumps(document))

        page.route(re.compile(r"/v1/(?!events)"), answer)
        page.reload()
        page.wait_for_selector("#link.good")
        return page

    yield write
    for page in pages:
        page.unroute_all(behavior="ignoreErrors")  # answers may be on their way as it closes


@pytest.mark.parametrize(
    "text",
    [pytest.param(text, marks=() if text in ALWAYS else pytest.mark.full) for text in TEXTS],
    ids=[ascii(text)[1:12] for text in TEXTS],
)
def test_no_text_reaches_beyond_its_place(write_everywhere, scene, text):
    page = write_everywhere(text)
    for name in VIEWS:
        show(page, name)
        _check(page, text, name)
        if text in (OVERRIDE, HEBREW):
            shoot(page, f"foreign-{name.lower()}-{TEXTS.index(text)}")
    for route in (f"task/{scene.task}", f"auction/{scene.sold}", f"variable/{scene.variable}"):
        go(page, route)
        _check(page, text, route)
        if text in (OVERRIDE, HEBREW):
            shoot(page, f"foreign-{route.split('/')[0]}-{TEXTS.index(text)}")


def _check(page, text, where):
    found = page.evaluate(STRAY)
    wanted = {text, f"{text} {text}"}  # a capability's name and version
    assert [each for each in found if each[0] != "alone" or each[1] not in wanted] == [], where
    assert text != HEBREW or found or where in ("Accounts", "Evidence"), where
    assert page.locator("img").count() == 0


def test_a_price_beside_a_name_reads_from_left_to_right(write_everywhere, scene):
    """Measured on the screen: each digit stands right of the one before it."""
    for text in (OVERRIDE, HEBREW):
        page = write_everywhere(text)
        go(page, f"auction/{scene.sold}")
        places = page.evaluate(
            """() => { const cell = [...document.querySelectorAll('td')]
                .find((each) => each.textContent.endsWith(': 90 '));
              const node = cell.lastChild, range = document.createRange();
              return [...node.nodeValue].map((_, at) => { range.setStart(node, at);
                range.setEnd(node, at + 1); return range.getBoundingClientRect().left; })
                .concat(-cell.firstChild.parentElement.getBoundingClientRect().left); }"""
        )
        digits = places[2:4]
        assert digits == sorted(digits), text
        assert digits[0] < digits[1], text
