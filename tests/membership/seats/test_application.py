"""An applicant signs nothing without the gatekeeper's decision."""

from types import SimpleNamespace

from node.membership.seats import application


async def test_a_gatekeeper_without_the_feature_is_sent_nothing_and_admits_nobody(autojump_clock):
    async def decline(_peer, _feature):
        return False

    sent = []
    node = SimpleNamespace(
        services={application.SeatBook: None},
        transport=SimpleNamespace(features=SimpleNamespace(ask=decline)),
        send_to=lambda *message: sent.append(message),
    )
    assert await application.SeatApplication(node)._ask_gatekeeper(bytes(32)) == "waiting"
    assert sent == []
