"""The proxy of a container that may use the network."""

import os
import shutil
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.sandbox.containers.proxy import HEAD_BYTES_MAX, ProxyRefused, parse_request
from tests.sandbox.containers.running import python, run, run_tests


def test_the_grant_holds_in_an_isolated_network(tmp_path):
    if os.geteuid() != 0 or not shutil.which("ip"):
        pytest.skip("no network namespaces")
    run_tests(
        ["unshare", "--net"], "tests/sandbox/containers/isolated_network.py", "--basetemp", tmp_path
    )


@pytest.mark.parametrize(("size", "status"), [(1, "400"), (HEAD_BYTES_MAX, "431")])
async def test_only_a_granted_container_has_a_proxy(tmp_path, size, status):
    source = f"""
        proxy = socket.create_connection(("127.0.0.1", 3128))
        proxy.sendall(bytes({size}))
        proxy.shutdown(socket.SHUT_WR)
        print(int(proxy.recv(999).split()[1]))
    """
    assert await run(tmp_path, python(source), has_network=True) == status
    assert "ConnectionRefusedError" in await run(tmp_path, python(source), 1)


@given(
    st.sampled_from([b"", b"CONNECT ", b"GET http://"]),
    st.binary() | st.from_regex(rb"[a1.:\[\]@/]{1,4}:\d{1,6}", fullmatch=True),
    st.binary(),
)
def test_any_head_is_parsed_or_refused(start, target, headers):
    with suppress(ProxyRefused):
        request = parse_request(start + target + b" HTTP/1.1\r\n" + headers)
        assert request.host.isascii()
        assert 0 < request.port < 65_536
