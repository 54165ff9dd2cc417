"""Defines the section [calls] and the [[model_server]] tables of config.toml.

They configure buying calls (runs that go straight to a seller, without a task) and selling language
models.
"""

from typing import Annotated, Literal

from node.home.config_section import Credits, Meta, Section

SERVERS_MAX = 16
JOBS_MAX = 256
PRICE_IN, PRICE_OUT = 1_000, 4_000
"""The default prices of a million input tokens and a million output tokens, in credits."""
CACHED_PARTS = 20
"""By default a cached token costs the input price divided by this."""
NAME_PATTERN = r"^[A-Za-z0-9][A-Za-z0-9._:/@+-]{0,127}$"
AliasName = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._:/@+*-]{1,128}$")]
AliasTarget = Annotated[str, Meta(pattern=NAME_PATTERN.removesuffix("$") + r"(\?[!-~]{1,200})?$")]
_NAMED_MAX = 1_000
Price = Annotated[int, Meta(ge=0, le=10**12)]


class CallsConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Direct calls: the sellers and prices that this node accepts, and its limits as a seller."""

    sellers: Annotated[
        tuple[Annotated[str, Meta(max_length=64)], ...],
        Meta(
            max_length=_NAMED_MAX,
            description="PeerIds of the only sellers that get calls, and so read their inputs."
            " Empty: any seller of a capability, and for other work those of `peers --readers`.",
        ),
    ] = ()
    avoid: Annotated[
        tuple[Annotated[str, Meta(max_length=64)], ...],
        Meta(max_length=_NAMED_MAX, description="PeerIds of sellers that get no calls."),
    ] = ()
    credits_max: Annotated[
        int,
        Meta(
            ge=0,
            le=1_000,
            description="The most that one call may cost. Dearer sellers are left out, and a"
            " model's answer ends there.",
        ),
    ] = 1_000
    token_price_max: Annotated[
        Credits,
        Meta(description="The most that a million tokens may cost. Dearer sellers are left out."),
    ] = 100_000
    prepaid_max: Annotated[
        Credits,
        Meta(
            description="The most unspent cover in all tabs together."
            " One tab holds 1,000 credits at most, or that much for each slot of a seller of"
            " functions or models. The cover of detached commands counts only if you lower this."
        ),
    ] = 25_000
    fund_ahead: Annotated[
        bool,
        Meta(
            description="Keep the tabs at the last week's sellers funded, so that calls go on while"
            " the committee is unreachable."
        ),
    ] = True
    on_account_max: Annotated[
        int,
        Meta(
            ge=-1,
            le=1 << 40,
            description="As a seller: the most that all buyers together may owe beyond their tabs,"
            " while they or the committee are unreachable. -1: the price of 12 hours on all"
            " workers.",
        ),
    ] = -1
    result_bytes_max: Annotated[
        int,
        Meta(
            ge=0,
            le=1 << 50,
            description="As a seller: the disk space for results that wait for their buyers. One"
            " buyer may use half.",
        ),
    ] = 8 << 30
    silence_s: Annotated[
        int,
        Meta(
            ge=1,
            le=86_400,
            description="Seconds that a model's seller may make no output before another one is"
            " asked. Long prompts, and long answers that are not streamed, get more.",
        ),
    ] = 600
    check_models: Annotated[
        bool,
        Meta(
            description="Check a sample of the answers of models at other copies. That costs"
            " credits, and shows those prompts to further sellers that could have got them."
        ),
    ] = True


class Panel(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An alias for several models, which answer together."""

    models: Annotated[
        tuple[AliasTarget, ...],
        Meta(min_length=2, max_length=16, description="Its members. The first wins a tie."),
    ]
    way: Annotated[
        Literal["vote", "judge", "second-round"], Meta(description="How it decides.")
    ] = "vote"
    judge: Annotated[
        AliasTarget | None, Meta(description="The model that judges. Without it, the first.")
    ] = None
    known_answers: Annotated[
        str,
        Meta(
            max_length=1_024,
            description="A file of questions and answers, by which votes are weighed.",
        ),
    ] = ""

    def __post_init__(self) -> None:
        if self.judge and self.way != "judge":
            raise ValueError('a panel with a `judge` needs way = "judge"')


class ModelServer(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A server whose models this node sells. `econode serve --openai URL --permanent` writes it."""

    url: Annotated[
        str,
        Meta(
            pattern=r"^https?://[!-~]+$",
            max_length=1_024,
            description="The address that OpenAI's clients would use: http://127.0.0.1:8080/v1.",
        ),
    ]
    models: Annotated[
        tuple[Annotated[str, Meta(min_length=1, max_length=1_024)], ...],
        Meta(max_length=64, description="The models to sell. Empty: all."),
    ] = ()
    name: Annotated[
        Annotated[str, Meta(pattern=NAME_PATTERN)] | None,
        Meta(description="Another name for the only model."),
    ] = None
    price_in: Annotated[Price, Meta(description="Credits for a million tokens of input.")] = (
        PRICE_IN
    )
    price_out: Annotated[Price, Meta(description="Credits for a million tokens of output.")] = (
        PRICE_OUT
    )
    price_cached: Annotated[
        Price | None,
        Meta(
            description="Credits for a million tokens of input that the server had cached. Without"
            " it, a twentieth of price_in."
        ),
    ] = None
    jobs: Annotated[
        Annotated[int, Meta(ge=1, le=JOBS_MAX)] | None,
        Meta(description="Calls that run at once. Without it, as many as the server bears."),
    ] = None
    buyers: Annotated[
        Annotated[tuple[str, ...], Meta(min_length=1, max_length=64)] | None,
        Meta(description="PeerIds of the only accounts that are served. Without it, all."),
    ] = None
