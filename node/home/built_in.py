"""The built-in capabilities (kinds of task) that any node can offer by name, such as `python`.

Also adds them to config.toml for the option --offer.
"""

import stat
import tomllib
from collections.abc import Iterable
from pathlib import Path

import msgspec

from econode.machine.syncing import write_atomic
from econode.runtime.function_call import TOLERANCE
from node import file_stats
from node.home.buyers import split_buyers
from node.home.config import CapabilityConfig
from node.home.config_file import CONFIG_BYTES_MAX, load_config, render_table
from node.home.folder import Home
from node.native import promise as native
from node.problem import Problem
from node.scripts import python, wasm
from node.text.files import read_text
from protocols.ledger.named_rules import get_rules

FILE_STATS = CapabilityConfig(
    name=file_stats.NAME,
    version=file_stats.VERSION,
    kind="python",
    target=file_stats.TARGET,
    specification=file_stats.SPECIFICATION,
)
PYTHON = CapabilityConfig(
    name=python.NAME,
    version=python.VERSION,
    kind="python",
    target=python.TARGET,
    specification=python.SPECIFICATION,
    price_per_second=1,
)
WASM = CapabilityConfig(
    name=wasm.NAME,
    version=wasm.VERSION,
    kind="python",
    target=wasm.TARGET,
    specification=wasm.SPECIFICATION,
    price_per_second=1,
)
BUILT_IN = {capability.name: capability for capability in (FILE_STATS, PYTHON, WASM)}
"""The built-in capabilities whose results are checked by running them again (`exact`).

They are offered to all buyers, unless the owner lists the buyers.
"""
NATIVE = CapabilityConfig(
    name=native.NAME,
    version=native.VERSION,
    kind="python",
    target=native.TARGET,
    verification="judged",
    tolerance=TOLERANCE,
    specification=native.SPECIFICATION,
    programs=True,
    price_per_second=1,
)
"""The capability `native`, which runs buyers' own functions. It is offered only with `buyers`
filled in.
"""
OFFERABLE = {**BUILT_IN, NATIVE.name: NATIVE}
NEWCOMER_PRICE = 5
"""A new node's price for a task, in credits, in networks that run a version of the rules before 5.

It is half the default price, because under those rules a seller without reputation loses every tie.
"""


def list_new_offers(
    config_path: Path, names: Iterable[str], buyers: str | None = None
) -> list[CapabilityConfig]:
    """The built-in capabilities among `names` that config.toml, if it exists, does not offer yet.

    `buyers` is the value of the option --buyers. Raises Problem, for example for a name that is
    neither built in nor in config.toml.
    """
    configured: set[str] = set()
    if config_path.exists():
        config = load_config(config_path)
        configured = {capability.name for capability in config.capability}
        if not config.agent.enabled:
            raise Problem(
                "agent-disabled",
                "config.toml already exists and disables the agent, the part of the node that"
                " runs tasks for others",
                where=f"{config_path}, [agent] enabled",
                remedy="set it to true, or leave --offer out",
                status=409,
            )
    names = list(dict.fromkeys(names))
    buyer_names = None if buyers is None else split_buyers([buyers])
    if buyer_names and (offered := [name for name in names if name in configured]):
        raise Problem(
            "already-configured",
            f"config.toml already offers {', '.join(offered)}, so --buyers would change nothing",
            where=str(config_path),
            remedy="edit the key `buyers` of its [[capability]] there",
            status=409,
        )
    new_names = [name for name in names if name not in configured]
    if NATIVE.name in new_names and not buyer_names:
        raise Problem(
            "buyers-missing",
            "native runs buyers' own machine code, behind a weaker wall than WebAssembly, so you"
            " must say whose",
            where="--buyers",
            remedy="add --buyers PEERID,PEERID or --buyers all",
        )
    for name in new_names:
        if name not in OFFERABLE:
            raise Problem(
                "unknown-capability",
                f"there is no built-in capability {name!r}",
                where="--offer",
                remedy=f"built in: {', '.join(OFFERABLE)}; offer one of your own with `econode "
                "serve` once the node runs",
            )
    return [msgspec.structs.replace(OFFERABLE[name], buyers=buyer_names) for name in new_names]


def price_offers(offers: Iterable[CapabilityConfig], home: Home) -> list[CapabilityConfig]:
    """Price the offers so that a new node can win tasks under the rules of the home's network."""
    if not home.genesis_path.exists():
        return list(offers)
    rules_version = home.load_genesis().semantics or 0
    if get_rules(rules_version).drawn_bidders:  # newcomers then need no discount
        return list(offers)
    return [msgspec.structs.replace(capability, price_base=NEWCOMER_PRICE) for capability in offers]


def add_offers(config_path: Path, offers: Iterable[CapabilityConfig]) -> None:
    """Append these offers to config.toml. Raises Problem."""
    tables = [render_table("capability", capability) for capability in offers]
    text = "".join([read_text(config_path, CONFIG_BYTES_MAX), *tables])
    try:
        tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        raise Problem(
            "already-configured",
            "config.toml lists its capabilities in a form that cannot be appended to",
            where=str(config_path),
            remedy="write each as a separate [[capability]] table",
            status=409,
        ) from None
    write_atomic(config_path, text.encode(), mode=stat.S_IMODE(config_path.stat().st_mode))
