"""econode invite, against the real API of a fake node, which pays nothing."""

from protocols.membership.invitation import read_line


def test_the_line_stands_alone_on_standard_output(running):
    done = running.run("invite", "--credits", "20", "--expires", "12h")
    assert done.out.count("\n") == 1
    assert read_line(done.out).credits == 20
    assert "econode join LINE" in done.err
    (listed,) = running.do("invite", "list")["invitations"]
    assert listed["expires_ms"] - listed["created_ms"] == 12 * 3_600_000
    assert listed["id"] in running.run("invite", "list").out
    assert "20 credits" in running.run("invite", "remove", listed["id"]).out
    running.fail("not-found", "invite", "remove", "0" * 32)


def test_what_is_no_amount_or_time_is_refused(running):
    for options in (["--credits", "0"], ["--credits", "1.5"], ["--expires", "soon"]):
        done = running.run("invite", *options)
        assert done.code == 2
        assert options[0] in done.err or options[1] in done.err
    assert running.do("invite", "list")["invitations"] == []
