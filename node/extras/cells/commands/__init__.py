"""The commands `econode cell`, `lock`, `elect`, `once`, `barrier` and `count`."""

import typer


def register(root: typer.Typer) -> None:
    # Imported here, so that importing one module of this package does not load all the others.
    from node.extras.cells.commands import cell, lock, recipes

    root.add_typer(cell.app, name="cell")
    root.command("lock")(lock.lock)
    recipes.register(root)
