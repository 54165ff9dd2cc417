"""Where work waits, the dashboard says for what and until when."""

import json

import pytest

from tests.browser.pages import PHONE, go, shoot, show

HOUR_MS = 3_600_000


@pytest.fixture
def halted(open_page, network, scene):
    """A page whose node tells of a halted market, and of a task that waits for it."""

    def open_halted(**options):
        page = open_page(**options)
        until_ms = network.nodes[0].client.status().agreed_time_ms + HOUR_MS

        def change(route):
            response = route.fetch()
            document = response.json()
            for task in [*document.get("tasks", ()), document]:
                if task.get("id") == scene.task:
                    task |= {"state": "opened", "waiting": "its market is halted"}
                    task |= {"waiting_until_ms": until_ms, "reason": ""}
            for price in document.get("prices", ()):
                price["halted_until_ms"] = until_ms
            route.fulfill(response=response, body=json.dumps(document))

        for path in ("history/tasks?*", f"tasks/{scene.task}?*", "market/prices?*"):
            page.route(f"**/v1/{path}", change)
        page.reload()
        page.wait_for_selector("#link.good")
        clock = "ms => import('./dashboard/dom.js').then(dom => dom.time(ms))"
        return page, page.evaluate(clock, until_ms)

    return open_halted


@pytest.mark.full
def test_a_halt_stands_wherever_its_tasks_do(halted, scene):
    page, clock = halted()
    alerts = page.locator("section", has=page.get_by_role("heading", name="Attention"))
    assert f"is halted until {clock}" in alerts.inner_text()
    show(page, "Market")
    assert (
        f"halted until {clock}" in page.get_by_role("region", name="What is offered").inner_text()
    )
    show(page, "Tasks")
    assert f"its market is halted until {clock}" in page.locator("main").inner_text()
    go(page, f"task/{scene.task}")
    assert f"It waits: its market is halted until {clock}" in page.locator("main").inner_text()


@pytest.mark.full
def test_a_phone_shows_all_of_a_task_without_scrolling_aside(halted, scene):
    page, clock = halted(size=PHONE)
    show(page, "Tasks")
    shoot(page, "phone-waiting")
    table = page.get_by_role("region", name="Tasks, newest first")
    assert table.evaluate("each => each.scrollWidth <= each.clientWidth")
    row = table.locator("tr", has=page.locator(f"a[href='#/task/{scene.task}']"))
    while not row.count():
        shown = table.locator("tbody tr").count()
        table.get_by_role("button", name="Show more").click()
        table.locator("tbody tr").nth(shown).wait_for()
    assert f"until {clock}" in row.inner_text()
    assert row.locator("td").evaluate_all(
        "all => all.every(each => each.getBoundingClientRect().right <= innerWidth)"
    )
