"""econode memory: writes, searches and forgets notes.

A note is a signed text in a space, a set of notes that several owners may share. It may have a key
(a name under which later notes replace it), tags and links. `copies` counts the other members of
the space that hold a write.
"""

import sys
from collections.abc import Iterator
from datetime import datetime
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    hint_next,
    make_app,
    open_client,
    parse_duration,
    render_pairs,
    shorten,
    show,
)
from node.machine.local_time import tell_day
from node.problem import Problem

if TYPE_CHECKING:
    from node.memory.schemas import Notes, NoteShown, NotesWritten

app = make_app("""Write and search shared notes.

Notes live in spaces: see `econode space`. Without --space they are private to this node.
""")
SpaceOption = Annotated[
    str, typer.Option("--space", metavar="NAME", help="The space, by its name or address.")
]
CopiesOption = Annotated[
    int, typer.Option(min=0, max=255, help="Wait until so many other members hold it.")
]
AfterOption = Annotated[
    str | None, typer.Option(metavar="ID", help="First wait until this write has arrived.")
]
_Id = Annotated[str, typer.Argument(metavar="ID", help="The note's id, or its first 8 digits.")]
_Ids = Annotated[list[str] | None, typer.Argument(metavar="[ID]...", help="The notes' ids.")]
_Start = Annotated[str, typer.Argument(metavar="ID|NAME", help="A note's id, or a name.")]
_Tags = Annotated[
    list[str] | None, typer.Option("--tag", metavar="WORD", help="A tag; repeatable.")
]
_Key = Annotated[str | None, typer.Option(metavar="NAME", help="The key of a note.")]
_Thread = Annotated[str | None, typer.Option(metavar="NAME", help="The thread of a note.")]
_Limit = Annotated[int, typer.Option(min=1, max=200, help="Maximum number of notes to show.")]
_At = Annotated[
    str | None, typer.Option(metavar="DATE", help="Only notes valid then: 2026-07-01T12:00.")
]
_Since = Annotated[
    str | None, typer.Option(metavar="DATE", help="Only notes written then or later.")
]
_Before = Annotated[str | None, typer.Option(metavar="DATE", help="Only notes written earlier.")]
_PRIVATE = "private"
_STDIN_BYTES_MAX = 1 << 20
_LIFETIME_MS_MAX = 100 * 366 * 86_400_000


def _option(metavar: str, text: str, *names: str) -> Any:
    return typer.Option(*names, metavar=metavar, help=text)


@app.command("add")
def _add(
    text: Annotated[str, typer.Argument(metavar="TEXT", help="The note; - reads standard input.")],
    space: SpaceOption = _PRIVATE,
    key: _Key = None,
    thread: _Thread = None,
    speaker: Annotated[str | None, _option("NAME", "Who said it.")] = None,
    tags: _Tags = None,
    link: Annotated[list[str] | None, _option("[KIND=]TO", "A note's id, or a name.")] = None,
    replaces: Annotated[list[str] | None, _option("ID", "A note that this corrects.")] = None,
    since: Annotated[str | None, _option("DATE", "When it became true.", "--from")] = None,
    until: Annotated[str | None, _option("DATE", "When it stops being true.")] = None,
    expires: Annotated[str | None, _option("TIME", "Erase it after this long: 12h, 30d.")] = None,
    source: Annotated[str | None, _option("TEXT", "Where it comes from.")] = None,
    task: Annotated[str | None, _option("ID", "Attach the proof of this task.")] = None,
    copies: CopiesOption = 0,
    home: HomeOption = None,
    json: JsonOption = False,
    agent: Annotated[str | None, _option("NAME", "The program that writes it.")] = None,
) -> None:
    """Write a note, and print its id.

    A note with --key replaces the notes that are under that key now. Writing the same note
    again keeps the first.

    \b
    Example:
      econode memory add "The pump in hall 2 fails above 40 degrees" --tag pump
    """
    from node.machine.clock import read_clock_ms
    from node.memory import routes

    links = [argument.partition("=") for argument in link or ()]
    lifetime_ms = None if expires is None else parse_duration(expires, most_ms=_LIFETIME_MS_MAX)
    draft: dict[str, Any] = {"text": _read_text(text), "key": key, "thread": thread}
    draft |= {"speaker": speaker, "tags": tags or [], "replaces": replaces or [], "source": source}
    draft |= {
        "links": [
            {"kind": head, "to": tail} if equals else {"to": head} for head, equals, tail in links
        ]
    }
    draft |= {
        "valid_from_ms": _parse_date_ms(since),
        "valid_until_ms": _parse_date_ms(until),
        "task": task,
    }
    draft |= {"expires_ms": lifetime_ms and read_clock_ms() + lifetime_ms}
    if agent is not None:
        draft["agent"] = agent
    with open_client(home) as client:
        written = client.call(routes.ADD, {"notes": [draft], "copies": copies}, space=space)
    check_copies(written, copies)
    show(written, json, lambda: written.ids)


@app.command("search")
def _search(
    words: Annotated[list[str], typer.Argument(metavar="WORDS...", help="The question.")],
    space: SpaceOption = _PRIVATE,
    tags: _Tags = None,
    at: _At = None,
    after: AfterOption = None,
    limit: _Limit = 10,
    home: HomeOption = None,
    json: JsonOption = False,
    since: _Since = None,
    before: _Before = None,
) -> None:
    """Search the notes of a space.

    \b
    Example:
      econode memory search "which pump fails?"
    """
    from econode.client.notes import is_too_long_for_url
    from node.memory import routes

    query = {
        "space": space,
        "tag": tags,
        "at_ms": _parse_date_ms(at),
        "after": after,
        "limit": limit,
    }
    query |= {"since_ms": _parse_date_ms(since), "before_ms": _parse_date_ms(before)}
    with open_client(home) as client:
        if is_too_long_for_url(question := " ".join(words)):
            page = client.call(routes.SEARCH_LONG, {"q": question}, **query)
        else:
            page = client.call(routes.SEARCH, q=question, **query)
        searched_space = None if page.notes else client.call(routes.SPACE, space=space)
    _show_notes(page, json)
    if searched_space and space == _PRIVATE:
        hint("only your private notes were searched; --space NAME searches a shared space", json)
    if (
        searched_space
        and searched_space.kind == "group"
        and searched_space.role in (None, "removed", "closed")
    ):
        hint(
            f"this node is not on the roster of {space}: ask its keeper, {searched_space.keeper}",
            json,
        )


@app.command("list")
def _list(
    space: SpaceOption = _PRIVATE,
    key: _Key = None,
    thread: _Thread = None,
    tags: _Tags = None,
    at: _At = None,
    conflicts: Annotated[bool, typer.Option("--conflicts", help="Only notes in conflict.")] = False,
    limit: _Limit = 100,
    cursor: Annotated[str | None, _option("N", "Continue after the previous page.")] = None,
    home: HomeOption = None,
    json: JsonOption = False,
    newest: Annotated[bool, typer.Option("--newest", help="The last written first.")] = False,
    since: _Since = None,
    before: _Before = None,
) -> None:
    """List the live notes of a space.

    \b
    Example:
      econode memory list --tag episode
    """
    from node.memory import routes

    query = {"space": space, "key": key, "thread": thread, "tag": tags, "at_ms": _parse_date_ms(at)}
    query |= {
        "since_ms": _parse_date_ms(since),
        "before_ms": _parse_date_ms(before),
        "newest": newest,
    }
    with open_client(home) as client:
        page = client.call(routes.LIST, conflicts=conflicts, limit=limit, cursor=cursor, **query)
    _show_notes(page, json)
    if page.next is not None:
        hint_next("--cursor", page.next, json)


@app.command("show")
def _show(
    note: _Id, space: SpaceOption = _PRIVATE, home: HomeOption = None, json: JsonOption = False
) -> None:
    """Show all parts of one note.

    \b
    Example:
      econode memory show ID
    """
    from node.memory import routes

    with open_client(home) as client:
        details = client.call(routes.SHOW, id=note.lower(), space=space)
    show(details, json, lambda: [*render_pairs(_list_fields(details)), *_quote(details.text)])


@app.command("history")
def _history(
    start: _Start, space: SpaceOption = _PRIVATE, home: HomeOption = None, json: JsonOption = False
) -> None:
    """Show the versions of a note or a key, oldest first.

    \b
    Example:
      econode memory history ID
    """
    from node.memory import routes

    with open_client(home) as client:
        _show_notes(client.call(routes.HISTORY, start=start, space=space), json)


@app.command("links")
def _links(
    start: _Start,
    space: SpaceOption = _PRIVATE,
    steps: Annotated[int, typer.Option(min=1, max=3, help="How many links to follow.")] = 1,
    kind: Annotated[str | None, _option("WORD", "Follow only links of this kind.")] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the notes that links lead to or come from.

    \b
    Example:
      econode memory links pump --steps 2
    """
    from node.memory import routes

    with open_client(home) as client:
        page = client.call(routes.RELATED, start=start, space=space, steps=steps, kind=kind)
    _show_notes(page, json)


@app.command("forget")
def _forget(
    notes: _Ids = None,
    space: SpaceOption = _PRIVATE,
    key: _Key = None,
    copies: CopiesOption = 0,
    home: HomeOption = None,
    json: JsonOption = False,
    history: Annotated[
        bool, typer.Option("--history", help="Erase your replaced notes, and keep the live ones.")
    ] = False,
) -> None:
    """Have every member erase notes, with their earlier versions.

    \b
    Example:
      econode memory forget ID
    """
    from node.memory import routes

    selection = {} if history and not notes and key is None else _make_selection(notes, key)
    if history:
        selection["history"] = True
    with open_client(home) as client:
        written = client.call(routes.FORGET, selection | {"copies": copies}, space=space)
    check_copies(written, copies)
    show(
        written,
        json,
        lambda: [f"forgotten: {id_}" for id_ in written.ids] or ["nothing left to forget"],
    )


@app.command("useful")
def _useful(
    notes: _Ids = None,
    space: SpaceOption = _PRIVATE,
    key: _Key = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Mark notes as useful, so that they outlast the space's default expiry.

    \b
    Example:
      econode memory useful ID
    """
    from node.memory import routes

    with open_client(home) as client:
        written = client.call(routes.MARK, _make_selection(notes, key), space=space)
    show(
        written, json, lambda: [f"useful: {id_}" for id_ in written.ids] or ["no note has this key"]
    )


def check_copies(written: NotesWritten, wanted: int) -> None:
    if written.copies < wanted:
        raise Problem(
            "too-few-copies",
            f"expected {wanted} of the other members to hold the write in time,"
            f" got {written.copies}",
            where=", ".join(written.ids[:3]),
            remedy="do not repeat it: it is stored, and spreads when members connect",
            status=504,
        )


def _make_selection(notes: list[str] | None, key: str | None) -> dict[str, Any]:
    if not notes and key is None:
        raise typer.BadParameter("expected a note's ID or --key, got neither")
    return {"ids": [id_.lower() for id_ in notes or ()], "keys": [] if key is None else [key]}


def _read_text(text: str) -> str:
    from econode.plain_text import to_utf8

    try:
        data = to_utf8(sys.stdin.buffer.read(_STDIN_BYTES_MAX)) if text == "-" else text.encode()
        return data.decode()
    except UnicodeError:
        raise typer.BadParameter("expected a text in UTF-8, got other bytes") from None


def _parse_date_ms(text: str | None) -> int | None:
    try:
        if text is None:
            return None
        return round(datetime.fromisoformat(text).timestamp() * 1000)
    except ValueError, OverflowError:
        raise typer.BadParameter(f"expected a date such as 2026-07-01, got {text!r}") from None


def _quote(text: str) -> list[str]:
    """Indent each line of a note's text behind a bar, so that a note cannot imitate the command's
    own output.
    """
    return [f"  | {line}" for line in text.expandtabs().splitlines()]


def _list_flags(note: NoteShown) -> Iterator[str]:
    yield "trusted" if note.trusted else "untrusted"
    if note.agent is not None:
        yield f"agent {note.agent!r}"
    if note.task is not None:
        yield f"{'proven by' if note.proven else 'cites'} task {shorten(note.task.id)}"
    if note.conflicts:
        yield f"in conflict with {', '.join(map(shorten, note.conflicts))}"
    if note.replaced:
        yield "replaced"
    if note.cites_closed:
        yield "cites a closed author"


def _show_notes(page: Notes, as_json: bool) -> None:
    def render() -> Iterator[str]:
        for note in page.notes:
            head = (shorten(note.id), note.author, tell_day(note.written_ms))
            key = [f"key {note.key!r}"] if note.key and note.text else []
            yield "  ".join((*head, ", ".join([*_list_flags(note), *key])))
            yield from _quote(note.text or f"(a value under the key {note.key})")

    show(page, as_json, render)
    if not page.notes:
        hint("no notes", as_json)


def _list_fields(note: NoteShown) -> list[tuple[str, Any]]:
    import json

    times = {"written": note.written_ms, "valid from": note.valid_from_ms}
    times |= {"valid until": note.valid_until_ms, "expires": note.expires_ms}
    parts = [
        ("id", note.id),
        ("author", note.author),
        ("state", ", ".join(_list_flags(note))),
        *((name, tell_day(ms)) for name, ms in times.items() if ms is not None),
        ("key", note.key),
        ("thread", note.thread),
        ("speaker", note.speaker),
        ("tags", ", ".join(note.tags)),
        ("source", note.source),
        ("useful to", note.useful),
        *(("link", f"{link.kind}={link.to}") for link in note.links),
        *(("replaces", id_) for id_ in note.replaces),
        ("value", note.value is not None and json.dumps(note.value, ensure_ascii=False)),
    ]
    if note.task is not None:
        parts += [("capability", note.task.capability), ("input", note.task.input)]
    return [(name, value) for name, value in parts if value]
