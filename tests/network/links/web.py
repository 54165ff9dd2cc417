"""For tests of WebSocket links: a certificate, and the nginx of docs/reference/deploy.md on
loopback."""

import contextlib
import datetime
import os
import re
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.waiting import wait_until

PAGE = Path(__file__).resolve().parents[3] / "docs" / "reference" / "deploy.md"
PROXIED_NAME = "member.test"
"""A name that only the tests' own HTTP proxy knows."""


def make_certificate(folder: Path) -> Path:
    """Write a self-signed certificate for localhost and its key; return the certificate's path."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "test")])
    day = datetime.timedelta(days=1)
    hosts = x509.SubjectAlternativeName([x509.DNSName("localhost"), x509.DNSName(PROXIED_NAME)])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    certificate = builder.add_extension(hosts, critical=False).sign(key, hashes.SHA256())
    pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
    (folder / "privkey.pem").write_bytes(
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain)
    )
    (folder / "fullchain.pem").write_bytes(certificate.public_bytes(pem))
    return folder / "fullchain.pem"


def _render_server(folder: Path, outer: int, inner: int) -> str:
    """The manual's block, with the test's ports, name and certificate."""
    (block,) = re.findall(r"```nginx\n(.*?)```", PAGE.read_text(), re.S)
    for old, new in {
        "listen 443": f"listen 127.0.0.1:{outer}",
        "a.example": "localhost",
        "/etc/econode/tls": str(folder),
        ":4713": f":{inner}",
    }.items():
        assert old in block
        block = block.replace(old, new)
    return block


def _answers(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def run_nginx(folder: Path, ports: Mapping[int, int]) -> Iterator[Path]:
    """An nginx that ends TLS at each key of `ports` and passes on to its value, with all its files
    in `folder`. Yields its certificate."""
    program = shutil.which("nginx", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    if program is None:
        pytest.skip("there is no nginx")
    certificate = make_certificate(folder)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    lines = [
        f"daemon off; master_process off; pid {folder}/pid; events {{}}",
        f"http {{ access_log {folder}/access.log;",
        *(f"{kind}_temp_path {folder}/{kind};" for kind in kinds),
        *(_render_server(folder, outer, inner) for outer, inner in ports.items()),
        "}",
    ]
    (folder / "nginx.conf").write_text("\n".join(lines))
    words = [program, "-p", folder, "-c", folder / "nginx.conf", "-e", folder / "error.log"]
    with subprocess.Popen(words, stdin=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: all(map(_answers, ports)), f"nginx listens: {folder}", 30)
            yield certificate
        finally:
            process.kill()
