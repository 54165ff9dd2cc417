"""Bad answers from a gateway, which a server of the test plays on loopback. Nothing is searched."""

import subprocess
import sys
from contextlib import suppress

import pytest
import trio

from node.network.router import upnp
from node.network.router.errors import BadAnswer, RouterSilent
from node.network.router.way import GatewayRoute

WAY = GatewayRoute("127.0.0.1", "127.0.0.1", 4710)
OK = "HTTP/1.0 200 OK\r\n\r\n"


def describe(url, count=1):
    service = f"<service><serviceType>t</serviceType><SCPDURL>{url}</SCPDURL></service>"
    device = f"<device><serviceList>{service * count}</serviceList></device>"
    return f'{OK}<root xmlns="urn:schemas-upnp-org:device-1-0">{device}</root>'


async def serve(nursery, answer, host=WAY.gateway):
    """The URL of a server that gives this answer, or none for None, and the requests it got."""
    asked = []

    async def handle(stream):
        with suppress(trio.BrokenResourceError):
            asked.append(await stream.receive_some())
            if answer is None:
                await trio.sleep_forever()
            await stream.send_all(answer.encode())

    listeners = await trio.open_tcp_listeners(0, host=host)
    await nursery.start(trio.serve_listeners, handle, listeners)
    return f"http://{host}:{listeners[0].socket.getsockname()[1]}/", asked


async def test_no_other_host_than_the_gateway_is_asked(nursery):
    other, asked = await serve(nursery, OK, "127.0.0.2")
    moved, _ = await serve(nursery, f"HTTP/1.0 302 Found\r\nLocation: {other}\r\n\r\n")
    naming, _ = await serve(nursery, describe(other))
    for url in (other, moved, naming):
        with pytest.raises(BadAnswer):
            await upnp.connect(WAY, url)
    assert asked == []


@pytest.mark.parametrize(
    ("answer", "told"),
    [
        (OK + "x" * (upnp.ANSWER_BYTES_MAX + 1), "longer than"),
        (OK + "x" * (upnp.ANSWER_BYTES_MAX * 8), "longer than"),
        (describe("/more", upnp.DESCRIPTIONS_MAX), "more than"),
        (describe("/more"), "no service that opens ports"),
        (OK + '<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>', "UpnpXmlContentError"),
        (OK + "<root", "not valid UPnP"),
        ("no HTTP\r\n\r\n", "not valid UPnP"),
    ],
    ids=lambda text: text[-20:],
)
async def test_a_bad_description_is_refused(nursery, answer, told):
    url, _ = await serve(nursery, answer)
    with pytest.raises(BadAnswer, match=told):
        await upnp.connect(WAY, url)


async def test_a_gateway_that_never_answers_is_given_up(nursery, monkeypatch):
    monkeypatch.setattr(upnp, "REQUEST_SECONDS_MAX", 0.1)
    url, _ = await serve(nursery, None)
    with pytest.raises(RouterSilent):
        await upnp.connect(WAY, url)


def test_the_library_is_not_loaded_with_the_feature():
    code = "import sys, node.network.router.feature\n"
    code += "sys.exit('async_upnp_client' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)
