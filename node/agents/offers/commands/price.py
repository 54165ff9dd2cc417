"""Reads the option --price of `econode serve`: credits, a shipped strategy, or a function."""

from pathlib import Path
from typing import Any

import typer

from econode.agents.pricing import BY_PROGRAM, PRICE_MAX, SHIPPED_STRATEGIES, PriceFunction
from econode.agents.serving import CannotServe, load


def read_price_option(text: str | None) -> tuple[dict[str, Any], PriceFunction | None]:
    """The offer's fields for the option, and the price function that it names, if any."""
    if text is None:
        return {}, None
    if text in SHIPPED_STRATEGIES:
        return {"strategy": text}, None
    try:
        if ":" in text:
            return {"strategy": BY_PROGRAM}, load(text, Path.cwd())
        if 0 <= int(text) <= PRICE_MAX:
            return {"price": int(text)}, None
    except CannotServe as error:
        raise typer.BadParameter(str(error), param_hint="--price") from None
    except ValueError:
        pass
    raise typer.BadParameter(
        f"expected whole credits from 0 to {PRICE_MAX}, MODULE:FUNCTION, or one of"
        f" {', '.join(SHIPPED_STRATEGIES)}, got {text!r}",
        param_hint="--price",
    )
