"""Defines the tables of config.toml for trading: [[capability]], [[want]] and [[sell]].

A capability is a kind of task that the node sells. The other two tables name lots (items in general
auctions) that it buys and sells.
"""

from typing import Annotated, Literal

from node.home.config_section import AnyStrategyName, Credits, Meta, Section, StrategyName

TRADES_MAX = 64
LINGER = "10m"
_NAME = r"^[a-z0-9]([a-z0-9._-]{0,62}[a-z0-9])?$"
LotPatterns = tuple[Annotated[str, Meta(min_length=1, max_length=64)], ...]
_LOTS = (
    "Lot names; * and ? are wildcards. With one pattern, each matching lot is traded separately."
    " With several, one lot per pattern is traded as a bundle, in combinatorial auctions."
)


class CapabilityConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A named function, bytes to bytes, that this node's agent offers; one [[capability]] each."""

    name: Annotated[
        str, Meta(pattern=_NAME, description="The capability's name: a-z 0-9 . _ - only.")
    ]
    version: Annotated[
        str,
        Meta(
            pattern=_NAME,
            description="The capability's version; raise it whenever the output for an input"
            " changes.",
        ),
    ] = "1"
    kind: Annotated[
        Literal["python", "command", "http"],
        Meta(
            description="python: a function, called with bytes; command: input on standard input,"
            " result on standard output; http: a URL of your own service that takes a POST."
        ),
    ]
    target: Annotated[
        str | tuple[str, ...],
        Meta(
            description='python: "module:function"; command: ["program", "argument", ...];'
            ' http: "http://127.0.0.1:8000/run".'
        ),
    ]
    verification: Annotated[
        Literal["exact", "judged", "accepted", "votes"],
        Meta(
            description="How results are verified. exact: other agents run it again and must get"
            " the same bytes. judged: a panel of agents that offer it scores the result. accepted:"
            " the requester decides how much to pay, and pays in full by not answering. votes:"
            " several agents answer, and the majority wins."
        ),
    ] = "exact"
    tolerance: Annotated[
        Annotated[float, Meta(ge=0, le=1)] | None,
        Meta(
            description="By how much numbers in two results may differ, relative to their size,"
            " such as 1e-9. The capability is then offered as judged and needs no judge: other"
            " agents run it again and compare, and nobody is fined. It is part of the capability's"
            " identity."
        ),
    ] = None
    answers: Annotated[
        str,
        Meta(
            max_length=4_096,
            description='For votes, the form of the answers: "yes,no" for a fixed list, "text",'
            ' "number", or "number:0.5" if numbers within 0.5 count as equal. The output has one'
            " line per question.",
        ),
    ] = ""
    judge: Annotated[
        str | tuple[str, ...] | None,
        Meta(
            description="The target, of any kind, that scores other agents' results from 0 to 100."
            ' It receives a JSON object with "input" and "output" in base64, and returns a number.'
            " Required for judged without a tolerance."
        ),
    ] = None
    programs: Annotated[
        bool | None,
        Meta(
            description="For native: whether functions may start processes and this system's"
            " programs, inside the sandbox. If the key is omitted they may not, and `econode up`"
            " asks on a terminal."
        ),
    ] = None
    specification: Annotated[
        str,
        Meta(
            max_length=65_536,
            description="A public description of the capability. It is part of the capability's"
            " identity: two offers match only if this text is identical.",
        ),
    ] = ""
    strategy: Annotated[
        AnyStrategyName | None,
        Meta(
            description="The bidding strategy: a shipped one, or your own as MODULE:NAME. If this"
            " key or one of the following is omitted, the value from [agent] applies."
        ),
    ] = None
    price_base: Annotated[Credits | None, Meta(description="Base cost per task, in credits.")] = (
        None
    )
    price_per_run_second: Annotated[
        Annotated[float, Meta(ge=0, le=1_000_000)] | None,
        Meta(
            description="Credits for a second of run time. An entry with its own price_base does"
            " not take this from [agent]."
        ),
    ] = None
    price_per_kib: Annotated[
        Credits | None, Meta(description="Cost of each additional KiB of input.")
    ] = None
    price_per_mib: Annotated[
        Credits | None, Meta(description="Cost of each whole MiB of input.")
    ] = None
    price_per_second: Annotated[
        Credits | None,
        Meta(
            description="Cost of each second of a task's lease beyond the first 15; free if"
            " omitted. For python and wasm this is the price of fuel."
        ),
    ] = None
    margin_ppm: Annotated[
        Annotated[int, Meta(ge=0, le=10_000_000)] | None,
        Meta(description="Millionths of the cost that cost_plus adds."),
    ] = None
    sample: Annotated[
        Annotated[str, Meta(max_length=4_096)] | None,
        Meta(
            description="For exact: a test input that is run at each start. The digest of its"
            " result is published, and you are warned if other agents got a different result for"
            " it."
        ),
    ] = None
    params: Annotated[
        Annotated[tuple[str, ...], Meta(max_length=32)] | None,
        Meta(
            description="For a command with {input} and {output}: the values that buyers may put"
            ' for {NAME}, each as NAME=DEFAULT:RULE, such as "crf=23:18..35".'
        ),
    ] = None
    buyers: Annotated[
        Annotated[tuple[str, ...], Meta(min_length=1, max_length=64)] | None,
        Meta(
            description="The PeerIds of the only accounts whose tasks this node runs or checks, or"
            ' ["all"]. If omitted, all are served; native requires this key.'
        ),
    ] = None
    on_demand: Annotated[
        bool | None,
        Meta(description="Offer this only while a buyer that can pay for it wishes for it."),
    ] = None
    linger: Annotated[
        str | None,
        Meta(
            description="With on_demand: how long the offer stays after its last wish or task;"
            f' "{LINGER}" if omitted.'
        ),
    ] = None


_OwnStrategy = Annotated[
    StrategyName | None,
    Meta(description="The bidding strategy. If omitted, the strategy and margin of [agent] apply."),
]


class WantConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lots that this node's agent buys automatically in general auctions; one [[want]] each."""

    lots: Annotated[LotPatterns, Meta(min_length=1, max_length=TRADES_MAX, description=_LOTS)]
    value: Annotated[
        Credits, Meta(description="The most to pay for a lot, or for the whole bundle.")
    ]
    units_max: Annotated[
        int,
        Meta(
            ge=1,
            le=1_000_000,
            description="Total number of lots or units to buy, including pending bids.",
        ),
    ] = 1
    strategy: _OwnStrategy = None


class Sell(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lots that this node's agent sells, in others' auctions or its own; one [[sell]] each."""

    lots: Annotated[LotPatterns, Meta(min_length=1, max_length=TRADES_MAX, description=_LOTS)]
    cost: Annotated[
        Credits, Meta(description="This node's cost for a lot, or for the whole bundle.")
    ]
    units_max: Annotated[
        int,
        Meta(
            ge=1,
            le=1_000_000,
            description="Total number of lots or units to sell, including pending bids. With"
            " every: the units of each sale.",
        ),
    ] = 1
    strategy: _OwnStrategy = None
    every: Annotated[
        str | None,
        Meta(
            description='Open a multi_unit auction of the one lot at this interval, such as "10m",'
            " with cost as the lowest price. The entry then bids in no other auction."
        ),
    ] = None
    cap: Annotated[
        Credits | None,
        Meta(
            description="With every: the highest allowed bid, which each bidder deposits; ten times"
            " the cost if omitted."
        ),
    ] = None
