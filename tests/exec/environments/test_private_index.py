"""Only a buyer with the grant gets a package that the seller needs credentials to fetch."""

import hashlib
import os
import signal
from pathlib import Path

import pytest
import trio

from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.machine.environments import make_lock
from node.agents.work.runners.native import find_native
from node.sandbox.containers.spec import Grants
from node.sandbox.packages.anonymous_index import has_credentials, list_sources
from tests.exec.environments.sides import selling, serve_privately
from tests.functions.native import seller as functions
from tests.waiting import until

NAMED = '[[index]]\nname = "lab"\nurl = "http://HOST"'
WAYS = {
    "url": ("", {"UV_INDEX": "lab=http://u:p@HOST"}),
    "settings": ('[pip]\nextra-index-url = ["http://u:p@HOST"]', {}),
    "variables": (NAMED, {"UV_INDEX_LAB_USERNAME": "u", "UV_INDEX_LAB_PASSWORD": "p"}),
    "netrc": (NAMED, {"HOME": "OWNER"}),
    "links": ("", {"UV_FIND_LINKS": "http://HOST/lab/", "NETRC": "OWNER/.netrc"}),
    "keyring": ('keyring-provider = "subprocess"\n' + NAMED + '\nauthenticate = "always"', {}),
}


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A private index, whose password is in the netrc and the keyring of the folder `owner`."""
    (owner := tmp_path / "owner").mkdir()
    (owner / ".netrc").write_text("machine 127.0.0.1 login u password p")
    (owner / "keyring").write_text("#!/bin/sh\necho u; echo p")
    (owner / "keyring").chmod(0o755)
    monkeypatch.setenv("PATH", str(owner), prepend=":")
    with serve_privately(tmp_path / "private") as host:
        yield host


@pytest.fixture
def description(buyer, tmp_path):
    """An environment with the private package `lab`, and the public package `tool`."""
    wheels = {"private/lab": buyer.install("lab"), "public/tool": buyer.install("tool")}
    description = buyer.capture()
    for folder, wheel in wheels.items():
        os.renames(wheel, tmp_path / folder / wheel.name)
        (tmp_path / folder / "index.html").write_text(f'<a href="{wheel.name}">x</a>')
    return description


async def list_modules(seller, description):
    async with seller.hold(description) as prepared:
        return {
            path.name.split(".")[0] for path in sorted(prepared.mounts[0].source.glob("**/*.py*"))
        }


@pytest.mark.parametrize("way", WAYS)
async def test_credentials_need_the_grant(buyer, description, host, tmp_path, monkeypatch, way):
    settings, variables = WAYS[way]
    (tmp_path / "uv.toml").write_text(settings.replace("HOST", host))
    monkeypatch.setenv("UV_DEFAULT_INDEX", (tmp_path / "public").as_uri())
    for name, value in variables.items():
        monkeypatch.setenv(name, value.replace("HOST", host).replace("OWNER", f"{tmp_path}/owner"))
    async with selling(buyer) as seller:
        for has_index, lacking in {True: (), False: ("lab",)}.items():
            target = await seller.builder.describe_target(description, Grants(has_index=has_index))
            assert target.lacking == lacking
        assert await list_modules(seller, description) == {"tool"}
        assert "--index" in seller.reports[-1]
        seller.has_index = True
        assert await list_modules(seller, description) == {"lab", "tool"}
    async with selling(buyer) as seller:
        assert await list_modules(seller, description) == {"tool"}


@pytest.mark.parametrize("login", ["u:p@", ""])
async def test_a_private_mirror_names_the_remedy(buyer, description, host, tmp_path, login):
    (tmp_path / "uv.toml").write_text("")
    (tmp_path / "pip.conf").write_text(
        f"[install]\nindex-url = http://{login}{host}\nextra-index-url =\nno-index = false"
    )
    async with selling(buyer) as seller:
        with pytest.raises(RunFailed, match=r"--index.*index_for_all"):
            await list_modules(seller, description)


@functions.needs_landlock
async def test_a_function_loses_its_packages_with_the_grant(index, host, tmp_path):
    def read(waits):
        if waits:
            Path("began").touch()
            signal.pause()
        return __import__("greeting").VERSION

    async def revoke():
        await until(lambda: sorted(seller.home.glob("native/runs/*/work/began")))
        granted.clear()
        native.end_revoked_calls()

    lock = make_lock(["greeting==1.0"])
    index.rename(tmp_path / "private")
    (tmp_path / "uv.toml").write_text(f'no-index = true\nfind-links = ["http://u:p@{host}/"]')
    granted = {functions.ALICE}
    async with functions.selling(tmp_path) as seller, trio.open_nursery() as nursery:
        native = find_native(seller.executor.list_runners())
        native.has_index_grant = granted.__contains__
        assert await seller.run(read, False, lock=lock) == "1.0"
        # Release 0.4.0 used this name for all buyers.
        assert (seller.home / "native/environments" / hashlib.sha256(lock).hexdigest()).exists()
        granted.clear()
        assert "--index" in (await seller.run(read, False, lock=lock)).detail
        granted.add(functions.ALICE)
        nursery.start_soon(revoke)
        assert "withdrawn" in (await seller.run(read, True, lock=lock)).detail


def test_tokens_in_urls_are_credentials():
    private = ["token@a.test", "a.test/t/abc/x", "a.test/x?sig=1", "a.test/q7Rw2LpZx9Kd4TnB/simple"]
    public = ["pypi.org/simple", "a.test:8081/repository/pypi-proxy/simple", "a.test/whl/cu128"]
    assert [url for url in private + public if has_credentials(f"https://{url}")] == private


@pytest.mark.parametrize("text", ["[", "index = 1", "[[index]]", "pip = 1"])
def test_damaged_settings_do_not_lead_to_pypi(index, tmp_path, text):
    (tmp_path / "uv.toml").write_text(text)
    with pytest.raises(Error, match=r"uv\.toml"):
        list_sources()


@pytest.mark.parametrize(
    ("path", "is_token"),
    [
        ("3f2b8c1e-7d4a-4e9b-a1c6-5d8e2f7b9a03", True),
        ("1aB2c-3dE4fG5hI6jK7l", True),
        ("PythonPackagesProxy", False),
        ("pypi-remote-cache-cu121", False),
    ],
)
def test_a_token_in_a_path_is_told_from_words(path, is_token):
    assert has_credentials(f"https://index.invalid/{path}/simple") == is_token
