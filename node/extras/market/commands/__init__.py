"""Declares the commands `econode market` (task prices), `econode variable` (shared settings whose
control is auctioned) and `econode anomalies` (unusual behaviour)."""

import typer


def register(root: typer.Typer) -> None:
    # Imported here, so that importing one module of this package does not load all the others.
    from node.extras.market.commands import anomalies, market, variable

    anomalies.register(root)
    root.add_typer(market.app, name="market")
    root.add_typer(variable.app, name="variable")
