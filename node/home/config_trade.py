"""What a node sells and buys: the [[capability]], [[want]] and [[sell]] tables of config.toml."""

from typing import Annotated, Literal

from node.home.config_section import Credits, Meta, Section, StrategyName

TRADES_MAX = 64
_NAME = r"^[a-z0-9]([a-z0-9._-]{0,62}[a-z0-9])?$"
LotPatterns = tuple[Annotated[str, Meta(min_length=1, max_length=64)], ...]
_LOTS = (
    "Names of lots, with * and ? for any characters. One: each lot that it fits counts for itself."
    " Several: one lot for each, together, in combinatorial auctions."
)


class Capability(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A named function, bytes to bytes, that this node's agent offers; one [[capability]] each."""

    name: Annotated[
        str, Meta(pattern=_NAME, description="What requesters call it: a-z 0-9 . _ - only.")
    ]
    version: Annotated[
        str, Meta(pattern=_NAME, description="Raise it whenever the same input gives other bytes.")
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
            description="How results are checked. exact: others run it again and must get the same"
            " bytes. judged: a panel of agents that offer it scores them. accepted: whoever asked"
            " says what they are worth, and silence pays. votes: several agents answer, and what"
            " most of them say counts."
        ),
    ] = "exact"
    answers: Annotated[
        str,
        Meta(
            max_length=4_096,
            description='What answers it gives, for votes: "yes,no" for a closed list, "text",'
            ' "number", or "number:0.5" where numbers agree that differ by 0.5 at most. Its output'
            " has one answer a line, for each question.",
        ),
    ] = ""
    judge: Annotated[
        str | tuple[str, ...] | None,
        Meta(
            description="What scores results of other agents, 0 to 100: a target of any kind. It"
            ' gets a JSON object with "input" and "output" in base64, and gives a number. judged'
            " needs one."
        ),
    ] = None
    specification: Annotated[
        str,
        Meta(
            max_length=65_536,
            description="What it promises, in words that all peers can read. Part of its identity:"
            " nodes agree on work only if this text is the same.",
        ),
    ] = ""
    strategy: Annotated[
        StrategyName | None,
        Meta(description="If this or one of the next keys is left out, that of [agent] holds."),
    ] = None
    price_base: Annotated[Credits | None, Meta(description="What one task of it costs.")] = None
    price_per_kib: Annotated[
        Credits | None, Meta(description="What each further KiB of its input costs.")
    ] = None
    price_per_mib: Annotated[
        Credits | None, Meta(description="What each whole MiB of its input costs.")
    ] = None
    price_per_second: Annotated[
        Credits | None,
        Meta(
            description="What each second of a task's lease costs beyond the first 15; nothing if"
            " it is left out. For python and wasm this is the price of fuel."
        ),
    ] = None
    margin_ppm: Annotated[
        Annotated[int, Meta(ge=0, le=10_000_000)] | None,
        Meta(description="Millionths of the cost that cost_plus adds."),
    ] = None
    sample: Annotated[
        Annotated[str, Meta(max_length=4_096)] | None,
        Meta(
            description="For exact: an input that is run at each start. The digest of its result is"
            " published, and you are warned if other offers got another one for the same input."
        ),
    ] = None


class Want(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lots that this node's agent buys in general auctions by itself; one [[want]] each."""

    lots: Annotated[LotPatterns, Meta(min_length=1, max_length=TRADES_MAX, description=_LOTS)]
    value: Annotated[Credits, Meta(description="The most that a lot, or all together, is worth.")]
    units_max: Annotated[
        int,
        Meta(
            ge=1,
            le=1_000_000,
            description="Lots, or units, that it buys in all, bids under way included.",
        ),
    ] = 1
    strategy: Annotated[
        StrategyName | None,
        Meta(description="If it is left out, that of [agent] holds, and its margin."),
    ] = None


class Sell(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lots that this node's agent provides where others buy by auction; one [[sell]] each."""

    lots: Annotated[LotPatterns, Meta(min_length=1, max_length=TRADES_MAX, description=_LOTS)]
    cost: Annotated[Credits, Meta(description="What a lot, or all together, costs this node.")]
    units_max: Annotated[
        int,
        Meta(
            ge=1,
            le=1_000_000,
            description="Lots, or units, that it sells in all, bids under way included.",
        ),
    ] = 1
    strategy: Annotated[
        StrategyName | None,
        Meta(description="If it is left out, that of [agent] holds, and its margin."),
    ] = None
