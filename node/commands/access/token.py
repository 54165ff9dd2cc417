"""The commands `econode token new`, `list`, `revoke` and `mcp`, for the API's access tokens."""

from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Literal
from urllib.parse import urlsplit

import typer

from econode.text.quantities import DAY_MS, Unclear, read_whole, tidy
from node.commands.access.agent_settings import AGENTS, AgentName, ModelEndpoint
from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    parse_duration,
    render_pairs,
    render_table,
    show,
)
from node.machine.local_time import tell_day
from node.text.shell import find_name

if TYPE_CHECKING:
    from node.home.folder import NodeInfo
    from node.models.schemas import Model
    from node.schemas.tokens import Token, TokenMade

app = make_app("""Create and revoke API tokens.

A token gives a program access to this node's HTTP API, with limited rights and an optional
limit on spending.
""")
NameArgument = Annotated[
    str, typer.Argument(metavar="NAME", help="The token's name: letters, digits, . _ and -.")
]
OriginOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="URL",
        help="A web page's origin, such as http://localhost:5173, that may call models with it;"
        " repeatable. [none]",
    ),
]
_AgentOption = Annotated[
    AgentName | None,
    typer.Option(
        "--for",
        metavar="CLIENT",
        help="Print the settings for codex, claude-code, opencode or open-webui.",
    ),
]
_ModelOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="The model in those settings. [the only one]")
]
May = Literal["read", "models", "trade", "operate"]
PERIODS = ("hour", "day", "week")
EXPIRES_MS_MAX = 3_650 * DAY_MS
"""`May`, PERIODS and EXPIRES_MS_MAX are copied from `node.schemas.tokens`, a slow import."""
_CODE_WARNING = (
    "run code on other machines, with all that they grant to this node;"
    " a client of models needs only --may models"
)


@app.command("new")
def make_token(
    name: NameArgument,
    may: Annotated[
        May | None,
        typer.Option("--may", help="The token's access level. [read; with --for, models]"),
    ] = None,
    spend: Annotated[
        str | None,
        typer.Option(
            "--spend",
            metavar="AMOUNT",
            help="Spending limit: 500/hour, 500/day, 500/week, or 500 in total. [no limit]",
            show_default=False,
        ),
    ] = None,
    expires: Annotated[
        str | None,
        typer.Option(
            "--expires",
            metavar="TIME",
            help="How long the token is valid: 12h, 30d. [until it is revoked]",
            show_default=False,
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
    space: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="A space whose notes it may use; repeatable. [none]"),
    ] = None,
    origin: OriginOption = None,
    agent: _AgentOption = None,
    model: _ModelOption = None,
) -> None:
    """Create an access token for this node's API and print it; it cannot be shown again.

    --may sets the token's rights. models: only list and call models. read: view everything except
    secrets. trade: both, and also run code on other machines, and submit auctions, bids, payments
    and data. operate: also manage bonds, membership and committees. Only the owner's token can
    create tokens and stop the node. In the spaces that it names, read may search notes, and trade
    may also write them.

    \b
    Example:
      econode token new shop --may trade --spend 500/day --expires 30d
      econode token new coder --spend 500/day --for codex
    """
    limit, period = (None, None) if spend is None else _parse_spending_limit(spend)
    duration_ms = None if expires is None else parse_duration(expires, most_ms=EXPIRES_MS_MAX)
    spaces = tuple(space or ())
    origins = tuple(map(_parse_origin, origin or ()))
    if may is None:
        may = "models" if agent else "read"
    if agent and may == "read":
        raise typer.BadParameter("calling models needs --may models, got read", param_hint="--for")
    if model and not agent:
        raise typer.BadParameter("expected --for with it, got none", param_hint="--model")
    wants_model = model or (agent and AGENTS[agent].needs_model)
    chosen = _choose_model(home, model) if wants_model else None
    with open_client(home) as client:
        created = client.make_token(name, may, limit, period, duration_ms, spaces, origins)
        info = client.info
    if agent:
        _show_settings(agent, created, chosen, info, json)
    else:
        show(created, json, lambda: _render_usage(created, info.api_url))
    if _runs_code(created.token):
        hint(f"this token can {_CODE_WARNING}", json)
    hint("anyone who has the token has these rights; it is not shown again", json)


def _choose_model(home: HomeOption, name: str | None) -> Model:
    from node.models import routes
    from node.models.aliases import find_model

    with open_client(home) as client:
        listed = client.call(routes.LIST).data
    # The list has the node's aliases, so a name may also match a listed pattern.
    if name and (matched := find_model({model.id: model.id for model in listed}, listed, name)):
        return matched
    models = [model for model in listed if model.alias_of is None] or listed
    if len(models) == 1 and not name:
        return models[0]
    if not models:
        detail = "no model is offered yet; a seller runs: econode serve --openai URL"
        raise typer.BadParameter(detail, param_hint="--for")
    names = ", ".join(model.id for model in models)
    raise typer.BadParameter(f"expected one of {names}; got {name or 'none'}", param_hint="--model")


def _show_settings(
    name: AgentName, created: TokenMade, model: Model | None, info: NodeInfo, json: bool
) -> None:
    agent = AGENTS[name]
    context = model.context_length if model else None
    url = info.models_url or info.api_url
    settings = agent.render(ModelEndpoint(url, created.secret, model.id if model else "", context))
    document = {"secret": created.secret, "token": created.token, "settings": settings}
    show(document, json, settings.splitlines)
    hint(agent.advice, json)
    if agent.needs_model and context is None:
        hint("the model's server names no context length, so the client will assume one", json)
    if info.models_url:
        hint("in a container or on another machine, put this machine's address in the URL", json)
    else:
        hint("for a container or another machine, set [api] models_port in config.toml", json)
    limit = _render_limit(created.token)
    hint(f"the token has the right `{created.token.may}`, and may spend {limit}", json)


def _render_usage(created: TokenMade, url: str) -> list[str]:
    pairs = [("token", created.secret), *_describe(created.token)]
    path = "/openai/v1/models" if created.token.may == "models" else "/v1/status"
    use = f'curl -H "Authorization: Bearer {created.secret}" {url}{path}'
    lines = list(render_pairs([*pairs, ("use it", use)]))
    if created.token.may != "read":
        lines += ["", "For Anthropic's clients:", f"ANTHROPIC_BASE_URL={url}/anthropic"]
        lines.append(f"ANTHROPIC_API_KEY={created.secret}")
        lines.append("export ANTHROPIC_BASE_URL ANTHROPIC_API_KEY")
        lines += ["", "For OpenAI's clients:", f"OPENAI_BASE_URL={url}/openai/v1"]
        lines.append(f"OPENAI_API_KEY={created.secret}")
        lines.append("export OPENAI_BASE_URL OPENAI_API_KEY")
    return lines


@app.command("list")
def list_tokens(home: HomeOption = None, json: JsonOption = False) -> None:
    """List the access tokens for this node's API, with the credits that each has spent.

    The owner's token, in the file api.token, is not listed.

    \b
    Example:
      econode token list
    """
    from node.routes import core as core_routes

    with open_client(home) as client:
        listing = client.call_pages(core_routes.TOKENS, "tokens")
    head = ("name", "may", "limit", "spent", "reserved", "expires", "last used", "runs code")
    rows = [
        (
            token.name,
            token.may,
            _render_limit(token),
            token.spent,
            token.reserved,
            "expired" if token.expired else tell_day(token.expires_ms),
            tell_day(token.used_ms),
            "yes" if _runs_code(token) else "no",
        )
        for token in listing.tokens
    ]
    show(listing, json, lambda: render_table(head, rows) if rows else ["no tokens but yours"])
    if any(_runs_code(token) and not token.kept for token in listing.tokens):
        hint(f"tokens that may trade or operate can {_CODE_WARNING}", json)


def _runs_code(token: Token) -> bool:
    from node.schemas.tokens import RUNS_CODE

    return token.may in RUNS_CODE and not token.expired


@app.command("revoke")
def revoke(name: NameArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Revoke an access token for this node's API. Work already started with it continues.

    \b
    Example:
      econode token revoke shop
    """
    from node.routes import core as core_routes

    with open_client(home) as client:
        revoked = client.call(core_routes.REVOKE_TOKEN, name=name)
    show(revoked, json, lambda: render_pairs([("revoked", revoked.name)]))


@app.command("mcp")
def change_kept_token(
    spend: Annotated[
        str | None,
        typer.Option(metavar="AMOUNT", help="A new spending limit, such as 100000/day."),
    ] = None,
    private: Annotated[
        bool | None,
        typer.Option(
            "--private/--no-private",
            help="Whether agents may use the space `private`, which is then their default.",
            show_default=False,
        ),
    ] = None,
    allow: Annotated[bool, typer.Option("--allow", help="Undo the token's revocation.")] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show or change the token that `econode mcp` uses if it is given none.

    Running servers follow a change at once. `econode token revoke mcp-default` locks them out.

    \b
    Example:
      econode token mcp --spend 100000/day
      econode token mcp --private
    """
    from node.routes import core as core_routes

    limit, period = (None, None) if spend is None else _parse_spending_limit(spend)
    with open_client(home) as client:
        tokens = client.call_pages(core_routes.TOKENS, "tokens").tokens
        token = next((token for token in tokens if token.kept), None)
        if token is None or allow or limit or private is not None:
            if private is None:
                private = bool(token and token.spaces)
            spaces = ("private",) if private else ()
            token = client.set_kept_token(limit, period, spaces, allow).token
    show(token, json, lambda: render_pairs([*_describe(token), ("spent", str(token.spent))]))


def _parse_spending_limit(text: str) -> tuple[int, str | None]:
    """Parse a spending limit such as 500/day into its amount and its period, if any."""
    amount, slash, period = text.partition("/")
    try:
        limit = read_whole(amount, least=1)
        if slash and tidy(period).lower() not in PERIODS:
            raise Unclear(
                f"expected a spending limit such as {limit}/day (per hour, day or week), got"
                f" {text!r}"
            )
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint=find_name(text)) from None
    return limit, tidy(period).lower() if slash else None


def _parse_origin(text: str) -> str:
    """The origin of a page's address, spelled as browsers send it."""
    with suppress(ValueError):
        url = urlsplit(text.strip().lower())
        if url.scheme and url.hostname and "*" not in text and "@" not in url.netloc:
            is_default_port = (url.scheme, url.port) in (("http", 80), ("https", 443))
            host = url.netloc.rpartition(":")[0] if is_default_port else url.netloc
            return f"{url.scheme}://{host}"
    detail = f"expected a page's address, such as http://localhost:5173, got {text!r}"
    raise typer.BadParameter(detail, param_hint="--origin")


def _describe(token: Token) -> list[tuple[str, str]]:
    spaces = ("all shared ones", "the agents' own", *token.spaces) if token.kept else token.spaces
    return [
        ("name", token.name),
        ("may", token.may),
        ("may spend", _render_limit(token) or "nothing"),
        ("expires", tell_day(token.expires_ms)),
        *([("spaces", ", ".join(spaces))] if spaces else []),
        *([("origins", ", ".join(token.origins))] if token.origins else []),
    ]


def _render_limit(token: Token) -> str:
    if token.may == "read":
        return ""
    if token.limit is None:
        return "all of this node's credits"
    if token.period:
        return f"{token.limit}/{token.period}"
    return f"{token.limit} in all"
