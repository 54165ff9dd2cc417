"""econode token, against the real API of a fake node."""

import httpx
import pytest


def test_a_token_is_made_used_listed_and_revoked(running):
    shown = running.run(
        *("token", "new", "shop", "--may", "trade"), *("--spend", "500/day", "--expires", "30d")
    )
    pairs, for_anthropic, variables = shown.out.split("\n\n")
    lines = dict(line.split("  ", 1) for line in pairs.splitlines())
    secret = lines["token"].strip()
    assert (
        f"/openai/v1\nOPENAI_API_KEY={secret}\nexport OPENAI_BASE_URL OPENAI_API_KEY" in variables
    )
    assert f"ANTHROPIC_API_KEY={secret}" in for_anthropic
    assert lines["may spend"].strip() == "500/day"
    command = lines["use it"].split()
    assert command[:2] == ["curl", "-H"]
    answer = httpx.get(command[-1], headers={"authorization": f"Bearer {secret}"}, trust_env=False)
    assert answer.status_code == 200
    (listed,) = running.do("token", "list")["tokens"]
    assert (listed["name"], listed["limit"], listed["period"]) == ("shop", 500, "day")
    assert listed["used_ms"] is not None
    assert "500/day" in running.run("token", "list").out
    assert running.do("token", "revoke", "shop")["name"] == "shop"
    assert "no tokens" in running.run("token", "list").out
    running.fail("not-found", "token", "revoke", "shop")


def test_a_token_for_a_client_of_models_runs_no_code_unless_asked_to(running):
    assert "run code" not in running.run("token", "new", "chat", "--for", "open-webui").err
    wide = running.run("token", "new", "wide", "--for", "open-webui", "--may", "trade")
    assert "can run code" in wide.err
    running.do("token", "new", "eyes")
    listed = [(each["may"], each["runs_code"]) for each in running.do("token", "list")["tokens"]]
    assert listed == [("models", False), ("read", False), ("trade", True)]
    rows = running.run("token", "list").out.splitlines()[-3:]
    assert [row.split()[-1] for row in rows] == ["no", "no", "yes"]


def test_without_a_limit_it_says_what_that_means(running):
    assert "all of this node's credits" in running.run("token", "new", "a", "--may", "trade").out
    made = running.do("token", "new", "b", "--may", "operate", "--spend", "1 000")
    assert (made["token"]["limit"], made["token"]["period"]) == (1000, None)


def test_a_limit_for_reading_is_refused_with_the_reason(running):
    problem = running.fail("invalid-request", "token", "new", "eyes", "--spend", "5")
    assert "cannot spend" in problem["detail"]


@pytest.mark.parametrize(
    ("option", "text"),
    [
        ("--spend", "1.000/day"),
        ("--spend", "0"),
        ("--spend", "5/year"),
        ("--spend", "5/"),
        ("--spend", "lots"),
        ("--expires", "30"),
        ("--expires", "soon"),
        ("--may", "all"),
    ],
)
def test_what_could_mean_two_things_is_a_usage_error(founder, option, text):
    done = founder.run("token", "new", "shop", option, text)
    assert done.code == 2
    assert option in done.err
