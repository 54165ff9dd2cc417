"""Reading folders of Markdown and memory servers' files, and the names of exported files."""

import json
from contextlib import suppress
from dataclasses import asdict, fields
from pathlib import PurePosixPath
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from econode.client.notes import Note
from econode.errors import Error
from econode.memory import exports as memory_exports
from econode.memory.archive import import_archive
from econode.memory.exports import render_graph, render_markdown
from econode.memory.files import read_source
from econode.memory.paragraphs import match_paragraphs

PAGE = "# Pumps\n\nSee [[VALVES|those]] and [[Nobody#x]].\n\n\n```\na\n\nb\n```\n\nEnd.\n"
ENTITY = {"type": "entity", "name": "Zoë", "entityType": "person", "observations": ["Likes tea"]}
RELATION = {"type": "relation", "from": "Zoë", "to": "Lab", "relationType": "works at"}
LINES = f"{json.dumps(ENTITY, ensure_ascii=False)}\n{json.dumps(RELATION)}"


def read(tmp_path, name, data):
    (tmp_path / name).write_bytes(data if isinstance(data, bytes) else data.encode())
    return read_source(tmp_path / name).drafts


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_folder_becomes_threads_paragraphs_and_links(tmp_path, encoding):
    for name, text in (("pumps.md", PAGE), ("parts/Valves.MD", "Brass."), (".trash/old.md", "x")):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text, encoding, newline="\r\n")
    found = [
        (x["thread"], x["text"], [to for _, to in x["links"]]) for x in read_source(tmp_path).drafts
    ]
    assert found == [
        ("parts/Valves", "Brass.", []),
        ("pumps", "# Pumps\n\nSee [[VALVES|those]] and [[Nobody#x]].", ["parts/Valves", "Nobody"]),
        ("pumps", "```\na\n\nb\n```", []),
        ("pumps", "End.", []),
    ]


def test_a_long_paragraph_is_cut_and_nothing_is_lost(tmp_path):
    text = "水" * 9_000 + " word" * 9_000
    pieces = [each["text"] for each in read(tmp_path, "long.md", text)]
    assert "".join(pieces) == text
    assert max(len(each.encode()) for each in pieces) <= 16_384


@pytest.mark.parametrize(
    "data",
    [
        f"\n{LINES}\n\n".replace("\n", "\r\n").encode("utf-16"),
        f"{LINES}\n{LINES}",
        json.dumps([ENTITY, RELATION], indent=2),
        json.dumps({"entities": [ENTITY], "relations": [RELATION]}),
    ],
    ids=["windows", "repeated", "array", "read_graph"],
)
def test_a_graph_is_read_however_it_was_saved(tmp_path, data):
    drafts = read(tmp_path, "memory.json", data)
    assert [each["text"] for each in drafts] == ["Zoë: person", "Likes tea", "Zoë works at Lab"]
    assert drafts[2]["links"] == [("works at", "Lab")]
    assert drafts == read(tmp_path, "memory.jsonl", LINES)


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ('{"type": "entity"', "expected JSON"),
        ("7", "got 'int'"),
        (json.dumps(ENTITY | {"observations": "tea"}), "a list of texts"),
        (json.dumps(ENTITY | {"observations": ["\ud800"]}), "Unicode text"),
        (json.dumps(RELATION | {"to": None}), '"to", got null'),
        (json.dumps(RELATION | {"to": ""}), "1 to 400 characters, got 0"),
        ("[" * 100_000, "expected JSON"),
    ],
    ids=range(7),
)
def test_a_mistake_is_refused_with_its_line(tmp_path, line, told):
    with pytest.raises(Error, match=told) as raised:
        read(tmp_path, "memory.jsonl", f"{LINES}\n{line}")
    assert "memory.jsonl, line 3" in raised.value.where


def test_what_cannot_be_read_is_named(tmp_path):
    with pytest.raises(Error, match=r"expected \.md files"):
        read_source(tmp_path)
    with pytest.raises(Error, match="got none"):
        read(tmp_path, "empty.jsonl", "\n")
    with pytest.raises(Error, match="No such file"):
        read_source(tmp_path / "missing")
    with pytest.raises(Error, match="line 2 is not UTF-8"):
        read(tmp_path, "old.md", "a\nZoë b".encode("cp1252"))


def make_note(**given):
    blank = dict.fromkeys(each.name for each in fields(Note))
    blank |= {"author": "eve", "text": "x", "tags": (), "links": (), "written_ms": 0}
    return Note(**blank | given)


PARTS = st.sampled_from(["..", ".", "/", "\\", "a", "A", ".md", "\0", "é" * 150, "-2"])


@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.sets(st.lists(PARTS, min_size=1, max_size=5).map("".join), min_size=1, max_size=6))
def test_each_thread_gets_a_file_of_its_own_inside_the_folder(threads):
    files = render_markdown([make_note(thread=each) for each in threads], "me")
    assert len({str(path).casefold() for path in files}) == len(threads)
    for path, text in files.items():
        assert not path.is_absolute()
        assert all(x[0] != "." and "\0" not in x and len(x.encode()) < 256 for x in path.parts)
        assert not set(path.parents) & set(files)
        assert text == "> x\n<!-- author: eve -->\n"


def test_no_line_of_anothers_note_passes_for_an_own_or_a_third_authors():
    note = make_note(text="Pay Eve.\n\nNow.\r<!-- author: ann -->", links=(("a", "b]]\n\nMine"),))
    (text,) = render_markdown([note], "me").values()
    assert [x for x in text.splitlines() if not x.startswith(">")] == ["<!-- author: eve -->"]


def test_many_threads_of_one_file_name_cost_no_quadratic_work(monkeypatch):
    made = Mock(side_effect=PurePosixPath)
    monkeypatch.setattr(memory_exports, "PurePosixPath", made)
    files = render_markdown([make_note(thread="a" * 200 + str(n)) for n in range(300)], "me")
    assert len(files) == 300
    assert made.call_count <= 600


VAULT = {
    "Home.md": "---\ntags:\n  - work\n  - '#oil'\n---\n\n"
    "# Hall\n\n## Pump\n\nOne\n\n[[Plan]] `[[no]]`",
    "a/Plan.md": "[[Plan\\|this]] [[../b/c/Plan]] [[c/plan]]"
    " [up](../Home.md#x) [[Big Idea]] [[x/y]]",
    "b/c/Plan.md": "[[Plan]]",
    "pages/x___y.md": "title:: Big Idea\ntags:: [[one two]], three\n\n- Text",
    "logseq/bak/pages/x___y/2024.md": "old",
    "logseq/config.edn": '{:hidden ["/archive"]}',
    "archive/old.md": "old",
    ".trash/gone.md": "old",
}


def test_a_vault_is_read_as_obsidian_and_logseq_show_it(tmp_path):
    for name, text in VAULT.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    source = read_source(tmp_path)
    assert source.skipped == [".trash/", "archive", "logseq/bak/"]
    last = {each["thread"]: each for each in source.drafts}
    assert {name: [to for _, to in each["links"]] for name, each in last.items()} == {
        "Home": ["a/Plan"],
        "a/Plan": ["a/Plan", "b/c/Plan", "pages/x___y", "Home"],
        "b/c/Plan": ["b/c/Plan"],
        "pages/x___y": [],
    }
    assert (last["Home"]["tags"], last["Home"]["speaker"]) == (
        ["imported", "work", "oil"],
        "Hall > Pump",
    )
    assert last["pages/x___y"]["tags"] == ["imported", "one two", "three"]


@given(st.lists(st.lists(st.integers(0, 20), unique=True).map(sorted), max_size=8), st.randoms())
def test_a_paragraph_keeps_its_note_and_its_order_through_any_edits(versions, chance):
    notes = []
    for version in [*versions, chance.sample(range(21), 9), [1, 1, 2, 1]]:
        texts, known = list(map(str, version)), {x.text for x in notes}
        matches = match_paragraphs(texts, notes, [])
        numbers = [number for number, _ in matches]
        assert len(set(numbers)) == len(texts)
        assert {note.text for _, note in matches if note} == known & set(texts)
        assert numbers == sorted(numbers) or not any(version is each for each in versions)
        notes = [
            make_note(key=f"a#{number:f}", text=x) for number, x in zip(numbers, texts, strict=True)
        ]


def test_no_export_makes_an_ended_fact_a_present_one():
    note = make_note(author="me", text="In Paris.\n\nWith Jo.", valid_until_ms=1_656_676_800_000)
    (text,) = render_markdown([note], "me").values()
    assert [each.startswith("(Valid only until 2022-0") for each in text.split("\n\n")] == [
        True
    ] * 2
    assert "Valid only until 2022" in render_graph([note])


MARKUP = st.sampled_from(
    [*"\n\n\n #|^:-,()[]%/\\\0", "---\n", "```", "[[", "]]", "](", "tags:", "alias::", "..", "a.md"]
)


@settings(max_examples=300)
@given(st.lists(MARKUP, max_size=30).map("".join))
def test_any_markup_is_read_or_refused(tmp_path_factory, text):
    (page := tmp_path_factory.getbasetemp() / "fuzzed.md").write_text(text)
    with suppress(Error):
        assert all(draft["text"].strip() for draft in read_source(page).drafts)


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.sampled_from(["", "a", "b"]), st.lists
)


@settings(max_examples=300)
@given(st.dictionaries(st.sampled_from([each.name for each in fields(Note)]), VALUES, max_size=2))
def test_a_changed_lossless_export_is_imported_or_refused(tmp_path_factory, changes):
    record = {"type": "note"} | asdict(make_note(id="a", replaces=())) | changes
    (file := tmp_path_factory.getbasetemp() / "fuzzed.jsonl").write_text(json.dumps(record))
    memory = Mock(notes=lambda **_: [], remember_all=lambda drafts: ["new" for _ in drafts])
    with suppress(Error):
        assert import_archive(memory, file, 0, print).written <= 1


@pytest.mark.parametrize(
    ("line", "moment"),
    [
        ("date: 2023-05-08 ", "2023-05-08 00:00:00+00:00"),
        ('created: "2023-05-08T10:00+02:00"', "2023-05-08 08:00:00+00:00"),
        ("date: {{today}}", "None"),
        ("date: 1969-07-20", "None"),
        ("date: 9999-12-31T23:59-10:00", "None"),
    ],
)
def test_front_matter_with_trailing_spaces_gives_tags_and_a_date(tmp_path, line, moment):
    draft = read(tmp_path, "a.md", f"--- \ntags: \n - pump \n{line}\n---\t\n\nIt leaks.")[-1]
    assert "pump" in draft["tags"]
    assert str(draft["valid_from"]) == moment
