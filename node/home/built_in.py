"""Capabilities that come with the program, which any node can offer by name."""

import stat
import tomllib
from collections.abc import Iterable
from pathlib import Path

import msgspec

from node import file_stats
from node.home.config import Capability
from node.home.config_file import CONFIG_BYTES_MAX, load_config, render_table
from node.home.folder import Home
from node.machine.files import write_atomic
from node.problem import Problem
from node.scripts import python, wasm
from node.text.files import read_text
from protocols.economy.semantics import WORK_SINCE

FILE_STATS = Capability(
    name=file_stats.NAME,
    version=file_stats.VERSION,
    kind="python",
    target=file_stats.TARGET,
    specification=file_stats.SPECIFICATION,
)
PYTHON = Capability(
    name=python.NAME,
    version=python.VERSION,
    kind="python",
    target=python.TARGET,
    specification=python.SPECIFICATION,
    price_per_second=1,
)
WASM = Capability(
    name=wasm.NAME,
    version=wasm.VERSION,
    kind="python",
    target=wasm.TARGET,
    specification=wasm.SPECIFICATION,
    price_per_second=1,
)
BUILT_IN = {each.name: each for each in (FILE_STATS, PYTHON, WASM)}
NEWCOMER_PRICE = 5
"""Credits for a task before version 5 of the rules, half of what agents ask by default: there an
agent without reputation loses each tie."""


def list_new_offers(config_path: Path, names: Iterable[str]) -> list[Capability]:
    """The built-in capabilities of these names that config.toml, if there is one, does not offer
    yet. Raises Problem for a name that neither of them knows."""
    known: set[str] = set()
    if config_path.exists():
        config = load_config(config_path)
        known = {each.name for each in config.capability}
        if not config.agent.enabled:
            raise Problem(
                "agent-disabled",
                "config.toml already exists and disables the agent, the part of the node that"
                " runs tasks for others",
                where=f"{config_path}, [agent] enabled",
                remedy="set it to true, or leave --offer out",
                status=409,
            )
    wanted = [name for name in dict.fromkeys(names) if name not in known]
    for name in wanted:
        if name not in BUILT_IN:
            raise Problem(
                "unknown-capability",
                f"there is no built-in capability {name!r}",
                where="--offer",
                remedy=f"built in: {', '.join(BUILT_IN)}; offer one of your own with `econode "
                "serve` once the node runs",
            )
    return [BUILT_IN[name] for name in wanted]


def price_offers(offers: Iterable[Capability], home: Home) -> list[Capability]:
    """The offers at the price at which a newcomer wins work in the home's network."""
    if not home.genesis_path.exists() or (home.load_genesis().semantics or 0) >= WORK_SINCE:
        return list(offers)
    return [msgspec.structs.replace(each, price_base=NEWCOMER_PRICE) for each in offers]


def add_offers(config_path: Path, offers: Iterable[Capability]) -> None:
    """Have config.toml offer these, too. Raises Problem."""
    tables = [render_table("capability", each) for each in offers]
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
