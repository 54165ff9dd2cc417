"""The commands `econode cell`, `lock`, `elect`, `once`, `barrier` and `count`."""

import typer


def register(root: typer.Typer) -> None:
    # Not at the top: code that imports one module of this folder need not load the others.
    from node.features.cells.commands import cell, lock, recipes

    root.add_typer(cell.app, name="cell")
    root.command("lock")(lock.lock)
    recipes.register(root)
