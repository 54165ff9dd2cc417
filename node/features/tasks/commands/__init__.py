"""The commands `econode run` and `econode task`."""

import typer


def register(root: typer.Typer) -> None:
    # Not at the top: code that imports one module of this folder need not load the others.
    from node.features.tasks.commands import run, task

    run.register(root)
    root.add_typer(task.app, name="task")
