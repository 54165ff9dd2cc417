"""econode hook, against the real API of a fake node, which sends nothing."""


def test_a_hook_is_added_listed_and_removed(running):
    url = "http://me:word@127.0.0.1:9/take"
    shown = running.run("hook", "add", url, "--topic", "tasks", "--topic", "auctions")
    lines = dict(line.split("  ", 1) for line in shown.out.splitlines())
    assert lines["topics"].strip() == "tasks, auctions"
    assert lines["secret"].strip().startswith("whsec_")
    assert "word" not in shown.out
    (listed,) = running.do("hook", "list")["hooks"]
    assert (listed["name"], listed["committee"]) == ("127.0.0.1", "main")
    assert "never" in running.run("hook", "list").out
    assert running.do("hook", "remove", "127.0.0.1")["name"] == "127.0.0.1"
    assert "no hooks" in running.run("hook", "list").out
    running.fail("not-found", "hook", "remove", "127.0.0.1")


def test_what_is_no_url_and_no_topic_is_refused(running):
    problem = running.fail("invalid-request", "hook", "add", "shop", "--topic", "tasks")
    assert "is not an http:// or https:// URL" in problem["detail"]
    for options in ([], ["--topic", "peers"]):
        done = running.run("hook", "add", "http://127.0.0.1:9/", *options)
        assert done.code == 2
        assert "--topic" in done.err
