"""Somebody who uses no terminal has work done: the price first, then the payment and the result."""

import pytest

import econode
from tests.agents.offers.test_serve_on_nodes import Serving
from tests.browser.pages import go, shoot, show, use_token
from tests.system.network import wait_until


def fill(page, text, budget=100, capability="count 1"):
    """Up to the price."""
    if not page.url.endswith("#/tasks"):
        show(page, "Tasks")
    page.get_by_label("What").select_option(capability)
    page.get_by_label("Input").fill(text)
    page.get_by_label("Budget in credits").fill(str(budget))
    page.get_by_role("button", name="Show the price").click()
    page.get_by_role("button", name="Pay and start").wait_for()


def start(page):
    """Pay, and return the id of the task whose page opens."""
    page.get_by_role("button", name="Pay and start").click()
    page.wait_for_url("**/#/task/*")
    return page.url.rpartition("/")[2]


def count_tasks(network):
    return sum(network.nodes[0].client.history.tasks(None, 1, None).counts.values())


def test_the_price_is_shown_before_anything_is_paid(network, scene, open_page, tmp_path):
    page, before = open_page(), count_tasks(network)
    fill(page, "four words of text")
    plan = page.locator("main [role=status]").first.inner_text()
    assert "available agents\n3" in plan
    assert "others run it again" in plan
    shoot(page, "order")
    assert count_tasks(network) == before
    page.get_by_label("Input").fill("another text")  # what was shown was not its price
    assert page.get_by_role("button", name="Pay and start").count() == 0
    page.get_by_role("button", name="Show the price").click()
    task = start(page)
    result = page.get_by_role("region", name="Result")
    result.get_by_text("12", exact=True).wait_for()
    shoot(page, "order-result")
    with page.expect_download() as waiting:
        page.get_by_role("button", name="Save").click()
    waiting.value.save_as(tmp_path / "result")
    assert (tmp_path / "result").read_bytes() == network.nodes[0].client.result(task) == b"12\n"
    assert count_tasks(network) == before + 1


def test_a_lost_answer_is_asked_for_again_and_paid_once(network, scene, open_page):
    page, before = open_page(), count_tasks(network)
    fill(page, "paid once")
    sent = []

    def lose(route):
        sent.append(route.fetch().json()["tasks"])
        route.fulfill(body='{"tasks": [')

    page.route("**/v1/tasks?*", lose, times=1)
    page.get_by_role("button", name="Pay and start").click()
    page.locator("main .bad", has_text="JSON").wait_for()
    assert [start(page)] == sent[0]
    assert count_tasks(network) == before + 1


def test_it_is_said_why_there_is_no_result(network, scene, open_page):
    page = open_page()
    fill(page, "cheap", budget=1)
    start(page)
    page.get_by_text("and the budget is 1; leave the budget out").first.wait_for()
    shoot(page, "order-failed")


@pytest.mark.full
@pytest.mark.parametrize(("button", "grade"), [("Pay for it", "excellent"), ("Reject it", "poor")])
def test_what_nobody_else_checks_is_judged_here(network, scene, open_page, tmp_path, button, grade):
    name = f"rev-{grade}"
    with Serving(network.nodes[1], tmp_path, "--command", "rev", "--name", name) as serving:
        serving.wait_for("Ctrl-C withdraws it")
        client = network.nodes[0].client
        wait_until(lambda: f"'{name}'" in str(client.capabilities()), "an offer")
        page = open_page()
        show(page, "Tasks")
        page.get_by_label("What").select_option("count 1")
        page.get_by_label("Deadline in seconds").fill("3600")
        fill(page, "<b>abc</b>", capability=f"{name} 1")
        assert page.get_by_label("Deadline in seconds").input_value() == "3600"
        assert "you decide whether to pay the agent" in page.locator("main").inner_text()
        task = start(page)
        page.get_by_role("region", name="Result").get_by_text(">b/<cba>b<").wait_for()
        with econode.connect(network.nodes[0].home.path) as owner:
            use_token(foreign := open_page(), owner, "trade")
        go(foreign, f"task/{task}")
        foreign.get_by_role("region", name="Result").wait_for()
        assert foreign.get_by_role("button", name=button).count() == 0
        page.get_by_role("button", name=button).click()
        page.get_by_role("button", name=button).wait_for(state="detached")
        ended = wait_until(lambda: client.task(task).ended_ms and client.task(task), "its end")
        assert ended.grade == grade
        assert serving.end() == 0
