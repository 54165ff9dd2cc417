"""Finds the URL and the access token of a node's HTTP API, in the node's home directory or in
arguments."""

import json
import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from econode.errors import Error, NotRunning
from econode.plain_text import NotText, decode

TOKEN_VARIABLE = "ECONODE_TOKEN"
AGENT_MARK = "agent:"
"""Before a bearer token, it asks the node to confine the request to that token's own work."""
_FIRST_STEPS = "`econode join` (`econode up` founds a network, and `econode devnet` is a trial)"
_LOOPBACK_FOR_WILDCARD = {"0.0.0.0": "127.0.0.1", "::": "::1"}


@dataclass(frozen=True, slots=True)
class Address:
    """The URL of a node's HTTP API, and the access token for it.

    If `peer_id` is set, the node at the URL must have that PeerId: another program may have taken
    over the port.
    """

    url: str
    token: str
    peer_id: str | None = None


@dataclass(frozen=True, slots=True)
class NodeAddress:
    """The settings for finding a node: its API's `url` and access `token`, or else its data
    directory (`home`)."""

    home: Path
    url: str | None = None
    token: str | None = None

    def find(self) -> Address:
        """Return the node's current address. Raises NotRunning if no node runs in the home
        directory."""
        if self.url is not None:
            return Address(
                self.url.rstrip("/"), self.token or read_token_file(self.home / "api.token")
            )
        info = _read_info(self.home)
        url = make_url(info["api_address"], info["api_port"])
        return Address(url, self.token or read_token_file(self.home / "api.token"), info["peer_id"])


def make_url(address: str, port: int) -> str:
    """Return the URL at which programs on this machine reach a server that listens on `address` and
    `port`. A wildcard address, such as `0.0.0.0`, is replaced by the loopback address."""
    host = _LOOPBACK_FOR_WILDCARD.get(address, address)
    if ":" in host:
        return f"http://[{host}]:{port}"
    return f"http://{host}:{port}"


def make_place(
    home: str | os.PathLike[str] | None, url: str | None, token: str | None
) -> NodeAddress:
    """Make the settings for finding a node. `home` defaults to ECONODE_HOME, then ~/.econode.
    Raises Error if an argument is an empty string. That would otherwise count as omitted, and
    silently select the default node, or its owner's token with all rights."""
    for name, value in (("home", home), ("url", url), ("token", token)):
        if isinstance(value, str) and not value.strip():
            default = "the owner's token, with all rights" if name == "token" else "your own node"
            remedy = f"give one, or pass None for {default}"
            raise Error("invalid-option", f"expected a {name}, got {value!r}", name, remedy)
    chosen = home or os.environ.get("ECONODE_HOME") or "~/.econode"
    return NodeAddress(Path(chosen).expanduser(), url, token or read_token_variable())


def read_token_variable() -> str | None:
    """Return ECONODE_TOKEN. Raises Error if it is set but no token, such as an empty text."""
    if (text := os.environ.get(TOKEN_VARIABLE)) is None:
        return None
    if not re.fullmatch(r"[!-~]+", token := text.strip()):
        detail = f"expected a token, got {'other text' if token else 'an empty text'}"
        remedy = "`econode token new` makes one; unset the variable to act as the owner"
        raise Error("invalid-option", detail, TOKEN_VARIABLE, remedy)
    return token


def _read_info(home: Path) -> dict[str, Any]:
    """Read a running node's API address and id (PeerId) from the file `node.json`, which the node
    writes in its home directory."""
    try:
        info = json.loads((home / "node.json").read_bytes())
        return {key: info[key] for key in ("api_address", "api_port", "peer_id")}
    except FileNotFoundError:
        has_network = (home / "genesis.json").exists()  # without one, `up` founds a new network
        start = "`econode up`" if has_network else _FIRST_STEPS
        remedy = f"start one with {start}; or pass another home, or a url and a token"
        raise NotRunning(
            "not-running", "no node runs in this home directory", str(home), remedy
        ) from None
    except (OSError, ValueError, KeyError, TypeError) as error:
        detail = f"cannot read node.json, which holds the running node's address: {error}"
        raise Error("bad-home", detail, str(home), "restart the node") from None


def read_token_file(path: Path) -> str:
    try:
        return decode(path.read_bytes()).strip()
    except (OSError, NotText) as error:
        remedy = "pass token=... with the content of the node's api.token"
        raise Error(
            "no-token", f"cannot read the node's API token: {error}", str(path), remedy
        ) from None
