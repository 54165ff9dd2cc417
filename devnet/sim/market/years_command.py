"""The command `econode sim years`, which checks that credits still circulate after years."""

from typing import Annotated

import msgspec
import typer

from devnet.sim.progress import open_progress
from node.commands.common import JsonOption, render_table, show


def years(
    count: Annotated[int, typer.Option("--years", min=1, max=1_000, help="Number of years.")] = 3,
    tasks: Annotated[int, typer.Option(min=1, max=1_000_000, help="Tasks in each year.")] = 1_000,
    credits_each: Annotated[
        int, typer.Option("--free", min=0, max=1 << 40, help="Free credits of each member.")
    ] = 10_000,
    semantics: Annotated[int, typer.Option(min=1, max=3, help="Version of the rules.")] = 3,
    seed: Annotated[int, typer.Option(min=0)] = 0,
    json: JsonOption = False,
) -> None:
    """Simulate years of a default network of four: members buy work from each other, with days of
    silence between. Then attackers try to earn from fees.

    Exits with 1 if such an attack pays.

    \b
    Example:
      econode sim years --years 10 --tasks 500
      econode sim years --free 1000 --semantics 1
    """
    from devnet.sim.market.cheats.fees import ATTACKS, FeeAttack, try_attack
    from devnet.sim.market.years import MarketYear, YearVillage, live

    lived: list[MarketYear] = []
    with open_progress("years", count, json) as advance:
        for year in live(YearVillage(seed, semantics, credits_each=credits_each), count, tasks):
            lived.append(year)
            advance(year)
    tried = [try_attack(name, 30) for name in ATTACKS]
    document = {"years": msgspec.to_builtins(lived), "attacks": msgspec.to_builtins(tried)}
    show(
        document,
        json,
        lambda: [
            *render_table(
                MarketYear.__struct_fields__, [msgspec.structs.astuple(y) for y in lived]
            ),
            "",
            *render_table(FeeAttack.__struct_fields__, [msgspec.structs.astuple(a) for a in tried]),
        ],
    )
    raise typer.Exit(1 if any(attack.gain > 0 for attack in tried) else 0)
