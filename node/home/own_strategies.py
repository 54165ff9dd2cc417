"""Chooses a capability's strategy, and checks the settings that name an owner's own strategy."""

import sys
from collections.abc import Callable, Iterator
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path

from econode.agents.pricing import SHIPPED_STRATEGIES
from node.home.config import AgentConfig, CapabilityConfig, Config
from node.home.config_lines import Trail
from node.native import promise as native
from node.problem import Problem


def choose_strategy(agent: AgentConfig, item: CapabilityConfig) -> str:
    """The name of a capability's strategy. Time is sold at a posted rate, so a capability that is
    sold by time does not inherit an own strategy from [agent]."""
    if item.strategy is not None:
        return item.strategy
    is_own = agent.strategy not in SHIPPED_STRATEGIES
    return "cost_plus" if is_own and _is_sold_by_time(item) else agent.strategy


def check_strategies(config: Config, locate: Callable[[Trail], str]) -> None:
    """Raise Problem if an own strategy is named for something that it cannot price."""
    shipped = ", ".join(SHIPPED_STRATEGIES)
    for number, item in enumerate(config.capability):
        if item.strategy not in (None, *SHIPPED_STRATEGIES) and _is_sold_by_time(item):
            raise Problem(
                "invalid-config",
                f"capability {item.name} is sold by time, so expected a strategy among {shipped},"
                f" got {item.strategy!r}",
                where=locate(("capability", number, "strategy")),
                remedy="remove its strategy, or its price_per_run_second unless it is native",
            )
    if config.agent.strategy in SHIPPED_STRATEGIES:
        return
    bidding = [(("want", number), want.strategy) for number, want in enumerate(config.want)]
    bidding += [
        (("sell", n), sale.strategy) for n, sale in enumerate(config.sell) if not sale.every
    ]
    for trail, strategy in bidding:
        if strategy is None:
            raise Problem(
                "invalid-config",
                f"[[{trail[0]}]] cannot inherit {config.agent.strategy!r} from [agent]: an own"
                " strategy prices only capabilities",
                where=locate(trail),
                remedy=f"give this entry a strategy among {shipped}",
            )


def list_missing_strategies(
    config: Config, folder: Path, locate: Callable[[Trail], str]
) -> Iterator[Problem]:
    """One Problem for each own strategy whose module is neither in `folder` nor installed. No
    module is imported."""
    named: dict[Trail, str | None] = {("agent", "strategy"): config.agent.strategy}
    for number, item in enumerate(config.capability):
        named["capability", number, "strategy"] = item.strategy
    for trail, name in named.items():
        if name is None or name in SHIPPED_STRATEGIES:
            continue
        package = name.partition(":")[0].partition(".")[0]
        is_known = package in sys.modules or find_spec(package) is not None
        if not is_known and PathFinder.find_spec(package, [str(folder)]) is None:
            yield Problem(
                "no-program",
                f"strategy {name}: there is no Python module {package} in {folder}",
                where=locate(trail),
                remedy="put it there, or install it; until then the agent passes on its jobs",
            )


def _is_sold_by_time(item: CapabilityConfig) -> bool:
    return item.target == native.TARGET or bool(item.price_per_run_second)
