"""A node's home (its data directory): its paths, key, API token, genesis and lock.

Secret files must not be readable by other users, and only one process may own a home at a time. The
genesis is the file that defines the node's network.
"""

import contextlib
import fcntl
import os
import secrets
import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from econode.client.address import make_url
from econode.machine.syncing import write_atomic
from econode.text.quantities import Unclear
from identity.errors import InvalidKey
from node.home.passphrase import PASSPHRASE_VARIABLE, ask_passphrase, list_spellings
from node.machine.disk_words import explain
from node.machine.files import PRIVATE_MODE
from node.problem import Problem
from node.text.files import explain_json, read_text
from node.text.shell import describe_first_steps, quote

if TYPE_CHECKING:  # slow to import, and a command that only calls its node needs neither
    from identity import keys
    from protocols.genesis import Genesis

HOME_VARIABLE = "ECONODE_HOME"
DEVNET_PREFIX = "econode-devnet-"
"""The beginning of the name of a devnet's temporary folder, which holds its nodes' homes."""
SCRATCH_NAME = "scratch"
NATIVE_NAME = "native"
UNCONFIRMED_FILE = "rights.unconfirmed"
HOME_MODE = 0o700
TOKEN_BYTES = 32
SMALL_FILE_BYTES_MAX = 64 * 1024
_PORT_MAX = 65535
_OTHER_USERS_BITS = stat.S_IRWXG | stat.S_IRWXO


class NodeInfo(msgspec.Struct, frozen=True, kw_only=True):
    """The content of node.json, by which commands find a running node.

    The file is removed when the node stops.
    """

    pid: int
    peer_id: str
    network_id: str
    api_address: str
    api_port: int
    listen: tuple[str, ...]
    """Full multiaddrs with the ports that were bound, without /p2p/PEERID."""
    started_ms: int
    models_url: str | None = None
    """Where a program on this machine finds `[api] models_port`, if that is set."""

    @property
    def api_url(self) -> str:
        """Where a program on this machine finds the API."""
        return make_url(self.api_address, self.api_port)


def find_home(flag: Path | None, environment: Mapping[str, str] | None = None) -> Home:
    """The home that a flag, ECONODE_HOME or the default (~/.econode) names."""
    environment = os.environ if environment is None else environment
    path = flag or Path(environment.get(HOME_VARIABLE) or "~/.econode")
    return Home(path.expanduser().absolute())


def _is_hidden_holder(pid: str) -> bool:
    """Whether no process that has this id here holds a lock. Only Linux tells that."""
    try:
        rows = [line.split() for line in Path("/proc/locks").read_text().splitlines()]
    except OSError:
        return False
    return not any(row[1] == "FLOCK" and row[4] == pid for row in rows)


class Home:
    """The paths and files in one node's home. Methods raise Problem, with a remedy."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.config_path = path / "config.toml"
        self.ask_path = path / "ask.toml"
        self.genesis_path = path / "genesis.json"
        self.key_path = path / "node.key"
        self.votes_path = path / "votes.sqlite3"
        self.journal_path = path / "journal"
        self.ledger_path = path / "ledger.sqlite3"
        self.blobs_path = path / "blobs"
        self.token_path = path / "api.token"
        self.grants_path = path / "grants.sqlite3"
        self.hooks_path = path / "hooks.sqlite3"
        self.actors_path = path / "actors.sqlite3"
        self.invitations_path = path / "invitations.json"
        self.unconfirmed_path = path / UNCONFIRMED_FILE
        self.asked_path = path / "share.asked"
        self.info_path = path / "node.json"
        self.port_path = path / "api.port"
        self.lock_path = path / "lock"
        self.switch_path = path / "successor.pending"
        self.log_path = path / "node.log"

    def is_initialised(self) -> bool:
        """Whether `econode init` has finished: both config.toml and the key exist.

        config.toml alone is not enough, since the owner may have put it there beforehand.
        """
        return self.config_path.exists() and self.key_path.exists()

    def has_history(self) -> bool:
        """Whether the node has ever run. Its genesis can then no longer change."""
        return self.ledger_path.exists() or self.votes_path.exists()

    def check_initialised(self) -> None:
        """Raise Problem unless this folder is a node's home.

        The home of a node that has run and then lost its key is accepted, so that its data can
        still be read. Code that needs the key reports the loss.
        """
        if self.is_initialised() or (self.config_path.exists() and self.has_history()):
            return
        self._check_not_in_ended_devnet()
        raise Problem(
            "no-home",
            f"{self.path} is not the home of a node"
            + (" yet: it has no key" if self.config_path.exists() else ""),
            remedy=describe_first_steps(self.path),
        )

    def _check_not_in_ended_devnet(self) -> None:
        """A terminal can outlive the devnet that it was pointed at. A new node would then get its
        key in the temporary folder, and lose it."""
        devnet = self.path.parent
        if devnet.name.startswith(DEVNET_PREFIX) and not devnet.exists():
            raise Problem(
                "no-home",
                "this was a node of a devnet, which has ended",
                where=str(self.path),
                remedy=f"run `unset {HOME_VARIABLE}`, or paste the line of a new devnet",
            )

    def check_key_kept(self) -> None:
        """Raise Problem if the node has run and its key is missing: a new key would be a new
        node.
        """
        if self.has_history() and not self.key_path.exists():
            raise Problem(
                "no-key",
                "this home has data but no key: the node's folder lacks its private key file",
                where=str(self.key_path),
                remedy="restore the key file from your copy; a new key cannot continue this home",
            )

    def make_folder(self) -> None:
        self._check_not_in_ended_devnet()
        try:
            self.path.mkdir(mode=HOME_MODE, parents=True, exist_ok=True)
        except OSError as error:
            raise Problem(
                "unwritable",
                f"cannot make the folder: {error.strerror}",
                where=str(self.path),
                remedy="give another folder with --home",
            ) from None

    @contextlib.contextmanager
    def lock(self) -> Iterator[None]:
        """Lock this home until the block ends or the process dies.

        Raises Problem if it is in use.
        """
        try:
            descriptor = os.open(
                self.lock_path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, PRIVATE_MODE
            )
        except OSError as error:
            reason, remedy = explain(error, self.lock_path)
            where = str(self.lock_path)
            raise Problem(
                "unwritable",
                f"cannot open the lock file of the node's folder: {reason}",
                where=where,
                remedy=remedy,
            ) from None
        try:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                owner = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip()
                raise self._explain_use(owner) from None
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
            yield
        finally:
            os.close(descriptor)

    def _explain_use(self, owner: str) -> Problem:
        user = f"process {owner or '(unknown)'}"
        remedy = (
            "if that is your node, it runs already: `econode status` shows it, and"
            " `econode down` stops it. A second node needs another folder, by --home"
        )
        if owner and _is_hidden_holder(owner):
            user = "a node in another container, or on another machine,"
            remedy = "stop that one there. A second node needs its own volume or folder"
        detail = f"{user} is using this home (the node's folder)"
        return Problem("home-in-use", detail, where=str(self.path), remedy=remedy, status=409)

    def list_secrets(self) -> list[Path]:
        """The existing files that no other user may read."""
        secrets = (self.key_path, self.token_path, self.grants_path, self.hooks_path)
        return [
            path for path in (*secrets, self.invitations_path, self.actors_path) if path.exists()
        ]

    # --- the key

    def write_key(self, key: keys.PrivateKey, passphrase: str | None) -> None:
        from identity import keys

        write_atomic(
            self.key_path, keys.dump_private_key(key, passphrase).encode(), mode=PRIVATE_MODE
        )

    def load_key(self, ask: Callable[[], str | None] = ask_passphrase) -> keys.PrivateKey:
        """Load the private key. `ask` is called for the pass phrase if the file is encrypted."""
        from identity import keys

        text = self._read_private(self.key_path)
        entered = ask() if keys.is_sealed(text) else None
        error = InvalidKey("")
        candidates = [None] if entered is None else list_spellings(entered)
        for passphrase in candidates:
            try:
                return keys.load_private_key(text, passphrase)
            except InvalidKey as failure:
                error = failure
        raise self._make_key_problem(error)

    def load_public_key(self) -> bytes:
        """Load the public key, which needs no pass phrase even if the file is encrypted."""
        from identity import keys

        try:
            return keys.load_public_key(self._read_private(self.key_path))
        except InvalidKey as error:
            raise self._make_key_problem(error) from None

    def load_peer_id(self) -> str:
        from identity import keys

        return keys.compute_peer_id(self.load_public_key())

    def _make_key_problem(self, error: InvalidKey) -> Problem:
        return Problem(
            "invalid-key",
            str(error),
            where=str(self.key_path),
            remedy=f"give the pass phrase in {PASSPHRASE_VARIABLE}, or the path of its file in "
            f"{PASSPHRASE_VARIABLE}_FILE, or restore the file",
        )

    # --- the API token

    def write_token(self) -> None:
        token = secrets.token_urlsafe(TOKEN_BYTES) + "\n"
        write_atomic(self.token_path, token.encode(), mode=PRIVATE_MODE)

    def load_token(self) -> str:
        token = self._read_private(self.token_path).strip()
        if len(token) < TOKEN_BYTES:
            raise Problem(
                "invalid-token",
                "the file does not hold a token",
                where=str(self.token_path),
                remedy="remove it and run `econode up`, which creates a new one",
            )
        return token

    def _read_private(self, path: Path) -> str:
        """The text of a secret file, refused when others may read it."""
        try:
            mode = stat.S_IMODE(path.stat().st_mode)
            text = read_text(path, SMALL_FILE_BYTES_MAX)
        except FileNotFoundError:
            self.check_key_kept()
            raise Problem(
                "no-home",
                f"there is no {path.name}",
                where=str(path),
                remedy=describe_first_steps(self.path),
            ) from None
        except OSError as error:
            raise Problem(
                "unreadable", f"cannot read {path.name}: {error.strerror}", where=str(path)
            ) from None
        if mode & _OTHER_USERS_BITS:
            raise Problem(
                "readable-secret",
                f"{path.name} can be read by other users (mode {mode:04o})",
                where=str(path),
                remedy=f"chmod 600 {quote(path)}",
            )
        return text

    # --- genesis

    def load_genesis(self) -> Genesis:
        if self.switch_path.exists():
            raise Problem(
                "switch-unfinished",
                "this home's move to a successor network was interrupted",
                where=str(self.switch_path),
                remedy="run the same `econode successor` command again; nothing is lost",
                status=409,
            )
        if not self.genesis_path.exists():
            raise Problem(
                "no-genesis",
                "this home has no genesis.json, so it belongs to no network",
                where=str(self.genesis_path),
                remedy=f"{describe_first_steps(self.path)}. If a founder has sent you this file:"
                " econode init --genesis FILE",
            )
        return read_genesis(self.genesis_path)

    def write_genesis(self, genesis: Genesis) -> None:
        from protocols.genesis import dump_genesis

        write_atomic(self.genesis_path, dump_genesis(genesis).encode())

    def check_no_history(self) -> None:
        """Refuse to change the genesis of a node that has run."""
        if self.has_history():
            raise Problem(
                "genesis-settled",
                "this node has already run, so its genesis can no longer change",
                where=str(self.ledger_path),
                remedy="create another network in another home: econode up --home DIR",
                status=409,
            )

    # --- node.json

    def write_info(self, info: NodeInfo) -> None:
        write_atomic(
            self.info_path, msgspec.json.format(msgspec.json.encode(info)), mode=PRIVATE_MODE
        )

    def write_port(self, port: int) -> None:
        """Store the API's port for the next start, so that bookmarks of the dashboard stay
        valid.
        """
        write_atomic(self.port_path, f"{port}\n".encode())

    def load_port(self) -> int:
        """The API's port when the node last ran; 0 where that is not known."""
        try:
            text = read_text(self.port_path, SMALL_FILE_BYTES_MAX).strip()
        except OSError, Problem:
            return 0
        if text.isascii() and text.isdigit() and int(text) <= _PORT_MAX:
            return int(text)
        return 0

    def remove_info(self) -> None:
        self.info_path.unlink(missing_ok=True)

    def load_info(self) -> NodeInfo | None:
        """Read node.json; None if it is missing or damaged.

        The node that wrote it may have died.
        """
        try:
            return msgspec.json.decode(self.info_path.read_bytes(), type=NodeInfo)
        except FileNotFoundError, ValueError, RecursionError:  # also invalid UTF-8
            return None

    def find_dashboard(self) -> str | None:
        """The URL of the node's dashboard, with the API token; None if there is no node.json.

        The token is in the fragment (after #), which stays in the browser.
        """
        info = self.load_info()
        if info is None:
            return None
        return f"{info.api_url}/#token={self.load_token()}"


def read_genesis(path: Path) -> Genesis:
    """The genesis in any file. Raises Problem naming the file and the field at fault."""
    from protocols.genesis import GENESIS_BYTES_MAX

    try:
        text = read_text(path, GENESIS_BYTES_MAX)
    except OSError as error:
        raise Problem(
            "unreadable",
            f"cannot read the genesis: {error.strerror}",
            where=str(path),
            remedy="give the path of the genesis.json that the founder sent",
        ) from None
    return read_genesis_text(text, str(path))


def read_genesis_text(text: str, where: str) -> Genesis:
    """The genesis in a text that came from `where`. Raises Problem."""
    from protocols.genesis import InvalidGenesis, parse_genesis

    try:
        return parse_genesis(text)
    except InvalidGenesis as error:
        raise Problem(
            "invalid-genesis",
            f"invalid genesis file: {explain_json(text, str(error))}",
            where=where,
            remedy="correct the error, or ask the founder for the file again",
        ) from None


def check_member_addresses(genesis: Genesis, where: Path) -> None:
    """Raise Problem if a member's address is invalid. Call it for a genesis not yet in use."""
    from node.home.addresses import read_address

    for member in genesis.members:
        try:
            if member.address:
                address = read_address(member.address)
                if not member.address.startswith("/"):
                    raise Unclear(
                        f"{member.address!r} is not a multiaddr (libp2p's form of address); write"
                        f" it as {address}"
                    )
        except Unclear as error:
            raise Problem(
                "invalid-genesis",
                f"member {member.peer}: {error}",
                where=str(where),
                remedy="have the founder correct it and send all members the file again",
            ) from None


def check_network(genesis: Genesis, recorded: bytes, path: Path) -> None:
    """Refuse a genesis other than the one that `path` (ledger or votes) was made with."""
    network = genesis.compute_network_id()
    if recorded != network:
        raise Problem(
            "foreign-genesis",
            f"genesis.json belongs to network {network.hex()[:16]}…, but this file (the node's"
            f" ledger or votes) to network {recorded.hex()[:16]}…",
            where=str(path),
            remedy="put back the genesis.json that this node started with, or make another home",
            status=409,
        )
