"""Validates config.toml beyond the types in `node/home/config.py`.

It checks settings that depend on each other, and settings that depend on this machine.
"""

import errno
import ipaddress
import re
import socket
from collections.abc import Callable, Sequence
from pathlib import Path

from econode.text.quantities import Unclear, read_duration
from identity import keys
from identity.errors import EconodeError
from node.home.addresses import has_port_zero
from node.home.buyers import parse_buyers
from node.home.config import (
    MEMORY_BYTES_MIN,
    ApiSection,
    CapabilityConfig,
    Config,
    Sell,
    WantConfig,
)
from node.home.config_sharing import GRANT_KEYS
from node.home.own_strategies import check_strategies
from node.machine.installation import check_extra
from node.machine.programs import find_flaw
from node.native import promise as native
from node.problem import Problem
from node.text.redact import hide_secrets

_TARGET_FORMS = {
    "command": 'a list of texts such as ["wc", "-w"]',
    "python": '"module:function"',
    "http": 'a URL such as "http://127.0.0.1:8000/run", with a port up to 65535',
}
_LISTEN = re.compile(r"/ip[46]/([^/]+)/tcp/(\d+)(?:/ws)?")

PRIVILEGED_PORTS = 1_024

Place = Callable[[tuple[str | int, ...]], str]
"""Maps a key's path, such as ("network", "listen", 0), to its location for an error message.

Call it only on errors: it parses the file again to find the line.
"""


def check_config(config: Config, place: Place) -> None:
    """Check the settings that types cannot, such as those that depend on others. Raises Problem."""
    for number, address in enumerate(config.network.listen):
        if address.endswith(("/wss", "/tls/ws")):
            raise Problem(
                "invalid-config",
                f"network.listen: {address} needs TLS, which a node only dials",
                where=place(("network", "listen", number)),
                remedy="listen on /ws, let a proxy such as nginx end TLS, and name the proxy's"
                " address in [network] announce",
            )
    for peer, address in config.network.peers.items():
        if has_port_zero(address):
            raise Problem(
                "invalid-config",
                f"network.peers: {address} has no port that can be dialled",
                where=place(("network", "peers", peer)),
                remedy="give the port that the peer listens on",
            )
        remedy = "a key of [network.peers] is a PeerId, as `econode id` prints it"
        _check_peer_id(peer, ("network", "peers", peer), place, remedy)
    _check_api(config.api, place)
    _check_growth(config, place)
    for key in ("blocked", "blocked_with_invited", "avoided", "trusted", *GRANT_KEYS):
        for number, peer in enumerate(getattr(config.sharing, key)):
            remedy = "give PeerIds, as `econode id` prints them"
            _check_peer_id(peer, ("sharing", key, number), place, remedy)
    _check_resources(config, place)
    _check_light(config, place)
    _check_rules(config, place)
    check_strategies(config, place)
    _check_trades("want", config.want, place)
    _check_trades("sell", config.sell, place)
    for number, sale in enumerate(config.sell):
        _check_sale(sale, number, place)
    seen: set[tuple[str, str]] = set()
    for number, item in enumerate(config.capability):
        name = (item.name, item.version)
        if name in seen:
            raise Problem(
                "invalid-config",
                f"capability {item.name!r} version {item.version!r} appears twice",
                where=place(("capability", number, "name")),
                remedy="give each capability a name or a version of its own",
            )
        seen.add(name)
        _check_capability(item, number, place)
        _check_on_demand(config, number, place)


def _check_rules(config: Config, locate: Place) -> None:
    for name, (least, most) in config.rules.consent.items():
        from protocols.ledger.amendment_model import BOUNDS

        if name not in BOUNDS or least > most:
            raise Problem(
                "invalid-config",
                "rules.consent: expected a changeable parameter with its least and highest value,"
                f" got {name!r} = [{least}, {most}]",
                where=locate(("rules", "consent")),
                remedy=f"members can change {', '.join(BOUNDS)}",
            )


def _check_light(config: Config, locate: Place) -> None:
    full_node_settings: dict[tuple[str | int, ...], object] = {
        ("want", 0): config.want,
        ("sell", 0): config.sell,
        ("committees", "follow"): config.committees.follow,
        **{("growth", role): getattr(config.growth, role) for role in ("serve", "work", "buy")},
    }
    for key_path, value in full_node_settings.items():
        if config.network.light and value:
            raise Problem(
                "invalid-config",
                "a light node takes no part in general auctions or further committees, because"
                " they need the whole log",
                where=locate(key_path),
                remedy="remove this, or use a node that joined without --light",
            )


def _check_api(api: ApiSection, locate: Place) -> None:
    for key in ("address", "watch_address", "models_address"):
        try:
            ipaddress.ip_address(getattr(api, key))
        except ValueError:
            raise Problem(
                "invalid-config",
                f"api.{key}: {getattr(api, key)!r} is not an IP address",
                where=locate(("api", key)),
                remedy="use 127.0.0.1, or 0.0.0.0 if the node runs in a container",
            ) from None
    if not (ipaddress.ip_address(api.address).is_loopback or api.remote):
        raise Problem(
            "invalid-config",
            f"api.address: {api.address} can be reached from other machines",
            where=locate(("api", "address")),
            remedy="use 127.0.0.1 and a tunnel, or allow remote access: [api] remote = true",
        )


def _check_peer_id(
    peer: str, key_path: tuple[str, str, str | int], locate: Place, remedy: str
) -> None:
    try:
        keys.parse_peer_id(peer)
    except EconodeError as error:
        detail = f"{key_path[0]}.{key_path[1]}: {error}"
        raise Problem("invalid-config", detail, where=locate(key_path), remedy=remedy) from None


def _check_resources(config: Config, locate: Place) -> None:
    """Refuse memory sizes so small that a unit was probably forgotten, and invalid `buyers`."""
    for name, section in (("limits", config.limits), ("agent", config.agent)):
        if 0 < section.memory_bytes < MEMORY_BYTES_MIN:
            raise Problem(
                "invalid-config",
                f"{name}.memory_bytes: expected 0 or at least 16 MiB, got {section.memory_bytes}",
                where=locate((name, "memory_bytes")),
                remedy='give a size with its unit, such as "2 GiB"',
            )
    buyer_count = 0
    for number, item in enumerate(config.capability):
        if item.buyers is not None:
            where = locate(("capability", number, "buyers"))
            buyer_count += len(
                parse_buyers(item.buyers, where, buyer_count, "invalid-config") or ()
            )


def _check_growth(config: Config, locate: Place) -> None:
    """Refuse a [growth] section that enables `serve`, `work` or `buy` in further committees, but
    names too few peers or credits for that.
    """
    growth = config.growth
    for number, peer in enumerate(growth.peers):
        remedy = "give PeerIds, as `econode id` prints them"
        _check_peer_id(peer, ("growth", "peers", number), locate, remedy)
    role = next((key for key in ("serve", "work", "buy") if getattr(growth, key)), None)
    if role is None:
        return
    needed = 3 if growth.serve else 4  # a serving node is itself one of the four members
    if len(set(growth.peers)) < needed:
        raise Problem(
            "invalid-config",
            f"growth.{role} needs at least {needed} peers, got {len(set(growth.peers))}",
            where=locate(("growth", role)),
            remedy="name the nodes that form further committees, of four each, in [growth] peers",
        )
    needed = growth.bond + config.committees.keep_free if growth.serve or growth.work else 1
    if growth.credits_max < needed:
        raise Problem(
            "invalid-config",
            f"growth.{role} needs a credits_max of at least {needed}, got {growth.credits_max}",
            where=locate(("growth", role)),
            remedy="raise [growth] credits_max; a member or a worker takes [growth] bond and"
            " [committees] keep_free to each committee",
        )


def _check_trades(name: str, items: Sequence[WantConfig | Sell], locate: Place) -> None:
    for number, item in enumerate(items):
        if any(other.lots == item.lots for other in items[:number]):
            raise Problem(
                "invalid-config",
                f"two [[{name}]] entries of the configuration name the same goods to trade:"
                f" {', '.join(item.lots)}",
                where=locate((name, number, "lots")),
                remedy="merge the two entries into one",
            )


def _check_sale(item: Sell, number: int, locate: Place) -> None:
    def refuse(key: str, detail: str, remedy: str) -> Problem:
        where = locate(("sell", number, key))
        return Problem("invalid-config", f"sell.{key}: {detail}", where=where, remedy=remedy)

    if item.every is None:
        if item.cap is not None:
            raise refuse("cap", "only a standing sale has a cap", "add `every`, or remove `cap`")
        return
    from crdt.facts.auctions import UNITS_MAX

    _check_duration(item.every, locate(("sell", number, "every")))
    if len(item.lots) > 1 or any(wildcard in item.lots[0] for wildcard in "*?"):
        detail = f"expected one name without wildcards, got {', '.join(item.lots)}"
        raise refuse("lots", detail, "write one [[sell]] with `every` for each lot")
    if item.units_max > UNITS_MAX:
        detail = f"expected at most {UNITS_MAX} units in a sale, got {item.units_max}"
        raise refuse("units_max", detail, "sell larger units, or more often")
    cap = item.cost if item.cap is None else item.cap
    if cap < max(1, item.cost):
        detail = f"expected at least {max(1, item.cost)}, got {item.cap or 0}"
        raise refuse("cap", detail, "set `cap` to the highest bid that you expect")


def _check_on_demand(config: Config, number: int, locate: Place) -> None:
    item = config.capability[number]
    if item.on_demand and config.network.light:
        raise Problem(
            "invalid-config",
            "a light node cannot offer on demand, because it does not receive others' wishes",
            where=locate(("capability", number, "on_demand")),
            remedy="remove this, or use a node that joined without --light",
        )
    if item.linger is not None:
        where = locate(("capability", number, "linger"))
        _check_duration(item.linger, where)
        if not item.on_demand:
            detail = "only an offer on demand lingers"
            remedy = "add `on_demand = true`"
            raise Problem("invalid-config", detail, where=where, remedy=remedy)


def _check_duration(text: str, where: str) -> None:
    try:
        read_duration(text, least_ms=1_000)
    except Unclear as error:
        remedy = 'write a duration such as "10m"'
        raise Problem("invalid-config", str(error), where=where, remedy=remedy) from None


def _check_capability(item: CapabilityConfig, number: int, locate: Place) -> None:
    """Validate a capability by building it as a starting node does, so that both agree."""
    from node.home.capability import (
        InvalidCapability,
        check_answers,
        check_tolerance,
        make_judge,
        make_spec,
    )

    if item.target == native.TARGET:
        _check_native(item, number, locate)
    elif item.programs is not None:
        raise Problem(
            "invalid-config",
            f"capability {item.name}: `programs` applies only to the capability native",
            where=locate(("capability", number, "programs")),
            remedy="remove the key",
        )
    # `key` and `form` follow the setting under test, for the error message.
    key = "answers"
    form = '"yes,no", "number", "text", or nothing without votes'
    try:
        check_answers(item.name, item.verification, item.answers)
        key = "tolerance"
        form = "a number from 0 to 1, and leave out verification"
        check_tolerance(item.name, item.verification, item.tolerance)
        key, form = "target", _TARGET_FORMS[item.kind]
        spec = make_spec(item)
        key, form = "judge", " or ".join(_TARGET_FORMS.values())
        judge = make_judge(item, spec)
        if judge is None and item.verification == "judged" and item.tolerance is None:
            raise InvalidCapability(
                f"capability {item.name}: judged needs a judge: for this kind of verification, set"
                " `judge` to a program that scores other nodes' results"
            )
    except InvalidCapability as error:
        raise Problem(
            "invalid-config",
            f"{'judge of ' if key == 'judge' else ''}{hide_secrets(str(error))}",
            where=locate(("capability", number, key)),
            remedy=f"set {key} to {form}",
        ) from None


def _check_native(item: CapabilityConfig, number: int, locate: Place) -> None:
    if item.tolerance is None:
        raise Problem(
            "invalid-config",
            f"capability {item.name} needs a tolerance. Native code can read clocks and randomness,"
            " so without one a buyer could have honest nodes fined",
            where=locate(("capability", number, "target")),
            remedy='set verification = "judged" and tolerance = 1e-9',
        )
    if item.buyers is None:
        raise Problem(
            "invalid-config",
            f"capability {item.name} runs buyers' native code, so it must say whose",
            where=locate(("capability", number, "target")),
            remedy='set buyers to a list of PeerIds, or to ["all"]',
        )


def find_missing(
    item: CapabilityConfig, folder: Path, find_place: Callable[[str], str]
) -> Problem | None:
    """The Problem if a capability or its judge needs something that this machine lacks; else None.

    `folder` holds config.toml.
    """
    try:
        if isinstance(item.target, str) and item.target.startswith("node.scripts."):
            check_extra("wasmtime", "scripts")
        elif item.target == native.TARGET:
            from node.native.fitness import (
                check_fitness,  # imports trio, which is slow to load
            )

            check_fitness(folder, bool(item.programs))
    except Problem as problem:
        detail = f"capability {item.name}: {problem.detail}"
        where = find_place("target")
        return Problem(problem.type, detail, where=where, remedy=problem.remedy)
    for key, target in (("target", item.target), ("judge", item.judge)):
        fault = None if target is None else find_flaw(target, folder)
        if fault is not None:
            return Problem(
                "no-program",
                f"capability {item.name}: {fault}",
                where=find_place(key),
                remedy="install it, or give its full path; until then it is not offered",
            )
    return None


def check_machine(config: Config, place: Place) -> None:
    """Raise Problem for an address that no program can listen on here."""
    _check_no_overlap(config, place)
    listeners = [("network", "listen", address) for address in config.network.listen]
    listeners.append(("api", "address", f"/ip4/{config.api.address}/tcp/{config.api.port}"))
    for section, key, address in listeners:
        parts = _LISTEN.fullmatch(address)
        reason = None if parts is None else _try_listening(parts[1], int(parts[2]))
        if reason is not None:
            raise Problem(
                "cannot-listen",
                f"{section}.{key}: this machine cannot listen on {address}: {reason}",
                where=place((section, key)),
                remedy="give an address of this machine, or all of them: /ip4/0.0.0.0/tcp/4710",
            )


def _check_no_overlap(config: Config, locate: Place) -> None:
    """Raise Problem if two listening addresses overlap on one port."""
    hosts_by_port: dict[str, set[str]] = {}
    for address in config.network.listen:
        parts = _LISTEN.fullmatch(address)
        if parts is None or parts[2] == "0":
            continue
        host, port = parts.groups()
        family = address.split("/")[1]
        others = hosts_by_port.setdefault(f"{family} {port}", set())
        has_wildcard = not {"0.0.0.0", "::"}.isdisjoint({host, *others})
        if others and (host in others or has_wildcard):
            raise Problem(
                "invalid-config",
                f"network.listen: {address} overlaps another address in the list",
                where=locate(("network", "listen")),
                remedy="remove one: 0.0.0.0 and :: cover every address of this machine",
            )
        others.add(host)


def _try_listening(host: str, port: int) -> str | None:
    """The reason why this machine can never listen on the address, or None.

    A port in use does not count: this node itself may be running.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        try:
            probe.bind((host, port if port < PRIVILEGED_PORTS else 0))
        except OSError as error:
            return error.strerror if error.errno != errno.EADDRINUSE else None
    return None
