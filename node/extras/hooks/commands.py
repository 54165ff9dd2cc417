"""econode hook add, list, remove: manage webhooks."""

from enum import StrEnum
from typing import Annotated

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    render_pairs,
    render_table,
    show,
)
from node.machine.local_time import tell_day

app = make_app("Send events to your URLs (webhooks).")


class Topic(StrEnum):
    """The kinds of event to which a webhook can subscribe.

    They are copied from `node.extras.hooks.schemas`, which is slow to import.
    """

    JOBS = "jobs"
    TASKS = "tasks"
    AUCTIONS = "auctions"
    ENTRIES = "entries"


@app.command("add")
def add_hook(
    url: Annotated[str, typer.Argument(metavar="URL", help="An http or https URL.")],
    topics: Annotated[
        list[Topic],
        typer.Option(
            "--topic",
            metavar="TOPIC",
            help="jobs (their ends), tasks, auctions or entries (the whole log); repeatable.",
        ),
    ],
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="The hook's name: letters, digits, . _ and -. [the URL's host]",
            show_default=False,
        ),
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Send each new event to a URL, as a signed POST.

    Delivery is retried until the response is 2xx. The signing secret is printed only once.

    \b
    Example:
      econode hook add https://shop.example/econode --topic tasks
    """
    from node.extras.hooks import routes

    with open_client(home, committee) as client:
        made = client.call(routes.ADD, {"url": url.strip(), "topics": topics, "name": name})
    hook = made.hook
    pairs = [("name", hook.name), ("url", hook.url), ("topics", ", ".join(hook.topics))]
    show(made, json, lambda: render_pairs([*pairs, ("secret", made.secret)]))
    hint("the receiver verifies signatures with this secret; it is not shown again", json)


@app.command("list")
def list_hooks(home: HomeOption = None, json: JsonOption = False) -> None:
    """List the webhooks, each with the log position up to which its events have been delivered.

    \b
    Example:
      econode hook list
    """
    from node.extras.hooks import routes

    with open_client(home) as client:
        found = client.call_pages(routes.LIST, "hooks")
    head = ("name", "url", "topics", "committee", "position", "last success", "last failure")
    rows = [
        (
            each.name,
            each.url,
            ",".join(each.topics),
            each.committee,
            each.position,
            tell_day(each.taken_ms),
            f"{tell_day(each.failed_ms)} {each.failure}".strip(),
        )
        for each in found.hooks
    ]
    show(found, json, lambda: render_table(head, rows) if rows else ["no hooks"])


@app.command("remove")
def remove_hook(
    name: Annotated[
        str, typer.Argument(metavar="NAME", help="The hook's name, from `econode hook list`.")
    ],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Remove a webhook.

    \b
    Example:
      econode hook remove shop.example
    """
    from node.extras.hooks import routes

    with open_client(home) as client:
        removed = client.call(routes.REMOVE, name=name)
    show(removed, json, lambda: render_pairs([("removed", removed.name)]))


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="hook")
