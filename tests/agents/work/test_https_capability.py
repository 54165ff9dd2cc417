"""A service behind TLS is called only when its certificate is good, whatever else is offered."""

import contextlib
import datetime
import ssl

import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from node.agents.work.executor import CallLimits, CapabilityExecutor, FailedRun, FailureReason
from node.extras.hooks.post import NotTaken, Post
from node.home.capability import CapabilitySpec
from node.schemas.events import LogEvent, StreamStart
from node.schemas.log import Gap


def write_certificate(path):
    """One that nobody but itself vouches for, with its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "localhost")])
    now = datetime.datetime.now(datetime.UTC)
    day = datetime.timedelta(days=1)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - day)
        .not_valid_after(now + day)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    form = serialization.PrivateFormat.PKCS8
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, form, serialization.NoEncryption())
    path.write_bytes(secret + certificate.public_bytes(pem))


@pytest.fixture
async def stranger(tmp_path, nursery):
    """The port of a service with such a certificate, and what reaches it."""
    write_certificate(tmp_path / "service.pem")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(tmp_path / "service.pem")
    received = []

    async def serve(stream):
        with contextlib.suppress(trio.BrokenResourceError):
            received.append(await stream.receive_some())

    listeners = await trio.open_ssl_over_tcp_listeners(0, context, host="127.0.0.1")
    nursery.start_soon(trio.serve_listeners, serve, listeners)
    return listeners[0].transport_listener.socket.getsockname()[1], received


@pytest.mark.parametrize("scheme", ["https", "HTTPS"])
async def test_a_service_with_a_strange_certificate_gets_no_data(tmp_path, stranger, scheme):
    port, received = stranger
    async with trio.open_nursery() as nursery:
        spec = CapabilitySpec("a", "1", "http", f"{scheme}://localhost:{port}/")
        plain = CapabilitySpec("b", "1", "http", "http://localhost:1/")
        executor = CapabilityExecutor(
            [plain, spec], CallLimits(), 1, tmp_path / "scratch", tmp_path
        )
        await nursery.start(lambda task_status: executor.run(task_status=task_status))
        outcome = await executor.execute(spec.id, b"secret")
        nursery.cancel_scope.cancel()
    assert isinstance(outcome, FailedRun)
    assert outcome.reason is FailureReason.UNREACHABLE
    assert "certificate" in outcome.detail
    assert received == []


@pytest.mark.parametrize("scheme", ["https", "HTTPS"])
async def test_a_hook_with_a_strange_certificate_gets_no_event(stranger, scheme):
    port, received = stranger
    event = LogEvent("entry", "1", Gap(start=1, end=2), StreamStart(2))
    async with Post(f"{scheme}://localhost:{port}/", b"secret") as post:
        with pytest.raises(NotTaken, match="certificate"):
            await post.send(event, "1")
    assert received == []


async def test_a_hook_trusts_the_authority_that_the_owner_names(stranger, tmp_path, monkeypatch):
    port, received = stranger
    event = LogEvent("entry", "1", Gap(start=1, end=2), StreamStart(2))
    for file, said, count in (
        ("absent.pem", "absent.pem cannot be read", 0),
        ("service.pem", "", 1),
    ):
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / file))
        async with Post(f"https://localhost:{port}/", b"secret") as post:
            with pytest.raises(NotTaken) as raised:  # the service reads, and does not answer
                await post.send(event, "1")
        assert (said in str(raised.value), len(received)) == (True, count)


@pytest.mark.parametrize(("file", "count"), [("absent.pem", 0), ("service.pem", 1)])
async def test_a_service_is_called_under_the_named_authority(
    tmp_path, stranger, monkeypatch, file, count
):
    port, received = stranger
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / file))
    async with trio.open_nursery() as nursery:
        spec = CapabilitySpec("a", "1", "http", f"https://localhost:{port}/")
        executor = CapabilityExecutor([spec], CallLimits(), 1, tmp_path / "scratch", tmp_path)
        await nursery.start(lambda task_status: executor.run(task_status=task_status))
        await executor.execute(spec.id, b"secret")
        nursery.cancel_scope.cancel()
    assert min(len(received), 1) == count
