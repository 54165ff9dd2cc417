"""The search index alone: what it finds, in which order, and what it leaves in its file."""

import sqlite3
from contextlib import closing

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node.memory import index as index_module
from node.memory.index import Index, IndexRow

LAB, ANN, BOB, EVE = b"lab", b"ann", b"bob", b"eve"


@pytest.fixture
def index():
    with closing(sqlite3.connect(":memory:")) as db:
        made = Index(db)
        made.set_insiders(LAB, [ANN])
        yield made


def fill(index, *texts, author=ANN, first=0, **more):
    index.add(LAB, [IndexRow(i, author, text, **more) for i, text in enumerate(texts, first)])


def find(index, question, k=10, **more):
    return [each.row for each in index.search(LAB, question, k, **{"others": [EVE, BOB]} | more)]


@pytest.mark.parametrize(
    ("text", "question"),
    [
        ("The pumps failed", "which pump fails?"),
        ("Die Tür im Café", "cafe"),
        ("二号车间的水泵坏了", "水泵怎么了"),
        ("ปั๊มน้ำเสียเมื่ออากาศร้อน", "อากาศร้อน"),
        ("पंप गरमी में बंद", "गरमी"),
        ("ＰＵＭＰ", "pump"),  # noqa: RUF001
        ("Łódź", "lodz"),
        ("København", "kobenhavn"),
        ("Straße", "strasse"),
        ("strasse", "Straße"),
        ("Αθήνα", "αθηνα"),
        ("likes🍕🍺", "🍕"),
        ("👍🏽", "👍"),
        ("to be or not", "to be"),
    ],
)
def test_a_note_is_found_in_any_script(index, text, question):
    fill(index, "something else", text, "गाय घर")
    assert find(index, question) == [1]


@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.text(st.characters() | st.sampled_from('"*^:()-+ \0\ud800')) | st.just("a NEAR b OR"))
def test_no_question_is_syntax(question):
    with closing(sqlite3.connect(":memory:")) as db:
        index = Index(db)
        fill(index, "zebra", author=EVE)
        assert find(index, f"zebra {question}") == [0]


def test_neighbours_speaker_and_day_count(index):
    fill(index, "Which pump broke?", "The blue one.", "x", "y", thread="t")
    assert find(index, "pump") == [0, 1, 2]
    fill(index, "I like tea", first=10, speaker="Ann Lee", time_ms=1_683_504_000_000)
    fill(index, "Ann Lee tea", first=11, speaker="Bob")
    assert find(index, "does Ann Lee want tea?")[0] == 10
    assert find(index, "8 May 2023") == [10]


def test_an_outsider_gains_nothing_by_joining_a_thread(index):
    fill(index, "pump", thread="t")
    fill(index, "buy my coin", author=EVE, first=1, thread="t")
    assert find(index, "pump") == [0]


def test_insiders_are_each_others_context_until_one_is_distrusted(index):
    index.set_insiders(LAB, [ANN, BOB])
    fill(index, "Which pump broke?", thread="t")
    fill(index, "The blue one.", author=BOB, first=1, thread="t")
    assert find(index, "pump") == [0, 1]
    index.set_insiders(LAB, [ANN])
    assert (find(index, "pump"), find(index, "blue")) == ([0], [1])


NAMED = {
    "C": "The firmware is in C",
    "c#": "The billing service is written in C#",
    "C++?": "The driver is written in C++ and builds slowly",
    "10.0.2.1": "Host 10.0.2.1:22 is the gateway of the northern office",
    "10.0.1.2": "Host 10.0.1.2 is a printer",
    "get user by id": "getUserById throws on a missing row",
    "HttpServer": "the http_server hangs",
    "3f2a9c1": "Fixed in 3f2a9c1d7e55b0c4a1f8e6d2c9b7a5f3e1d0c8b6",
    "77b0e41aa09c": "Broken since 77b0e41",
    "main.py": "See src/app/main.py for the start of it all",
    "py main": "main and py",
}


@pytest.mark.parametrize("question", NAMED)
def test_an_identifier_is_found_whole_and_by_its_parts(index, question):
    fill(index, *NAMED.values(), *["other"] * 20)
    assert find(index, question)[0] == list(NAMED).index(question)


def test_labels_find_a_note_but_not_its_neighbours(index):
    fill(index, "leaks", thread="t", labels=["Boiler room", "upkeep"])
    fill(index, "next", first=1, thread="t")
    assert find(index, "boiler") == find(index, "upkeep") == [0]


def test_a_word_anywhere_in_a_long_message_counts(index):
    fill(index, *(f"w{n} filler" for n in range(50)), "zebra", "水泵")
    words = [f"x{n}" for n in range(3_000)]
    assert sorted(find(index, " ".join([*words[:1_500], "zebra 水泵", *words[1_500:]]))) == [50, 51]


def test_a_flood_takes_one_turn_and_changes_no_insiders_score(index):
    fill(index, *(f"pump {'hall ' * n}" for n in range(20)), *["other"] * 30)
    before = index.search(LAB, "pump hall", 10)
    fill(index, *["pump hall"] * 500, author=EVE, first=100)
    fill(index, "an old pump, somewhere", author=BOB, first=1000)
    after = index.search(LAB, "pump hall", 10, [EVE, BOB])
    assert after == before  # ten of the insiders' notes fit as well
    found = find(index, "an old pump hall, somewhere")
    assert (found[0], [row for row in found if row >= 100]) == (1000, [1000])
    fill(index, *["old pump hall somewhere"] * 500, author=EVE, first=2000)
    assert [x for x in find(index, "an old pump hall, somewhere") if x >= 100] == [2000, 1000]
    assert [find(index, "somewhere pump", k)[0] for k in (1, 2)] == [0, 2000]
    assert index.search(LAB, "pump hall", 10, []) == before


def test_others_fill_unused_places_and_spaces_stay_apart(index):
    fill(index, "pump")
    fill(index, *["pump"] * 20, author=EVE, first=1)
    index.add(b"other", [IndexRow(99, EVE, "pump")])
    assert find(index, "pump", 5, near=[(99, 1.0)]) == [0, 1, 2, 3, 4]
    index.drop(LAB)
    assert find(index, "pump") == []
    assert [each.row for each in index.search(b"other", "pump", 5, [EVE])] == [99]


def test_a_filter_reaches_beyond_the_candidates(index):
    fill(index, *["pump"] * 700, "pump among many other words")
    assert find(index, "pump", keep=lambda rows: {700} & set(rows)) == [700]


def test_a_large_space_scores_rare_words_first_and_misses_nothing(index, monkeypatch):
    fill(index, *["pump hall"] * 30, *["valve hall", "valve"] * 3, *["idle"] * 60)
    whole = [index.search(LAB, "valve hall", k) for k in (3, 20)]
    monkeypatch.setattr(index_module, "SCORED_MAX", 10)
    assert [index.search(LAB, "valve hall", k) for k in (3, 20)] == whole
    assert len(whole[1]) == 20


def test_meaning_adds_notes_without_a_common_word(index):
    fill(index, "it overheats", "lunch is at noon", "summer party")
    assert find(index, "summer", near=[(0, 0.9), (1, 0.1)]) == [2, 0, 1]


NOTES = st.tuples(st.sampled_from([ANN, BOB]), st.sampled_from([None, "a", "b"]), st.integers(0, 5))
SOME = st.sets(st.integers(0, 23), max_size=12)
STEPS = st.lists(st.tuples(st.sampled_from(["add", "add", "remove", "trust"]), SOME), max_size=10)


@settings(max_examples=60, deadline=None, derandomize=True)
@given(st.lists(NOTES, min_size=24, max_size=24), STEPS)
def test_any_history_equals_a_fresh_index_and_leaves_no_word(tmp_path_factory, notes, steps):
    # FTS5 stores only where a term differs from the one before it, so each has its own initial.
    words = [f"{chr(97 + i)}qzx{i:02}k" for i in range(24)]
    rows = [IndexRow(i, who, words[i], *place) for i, (who, *place) in enumerate(notes)]
    path = tmp_path_factory.mktemp("index") / "index.db"
    with closing(sqlite3.connect(path)) as db, closing(sqlite3.connect(":memory:")) as other:
        db.executescript("PRAGMA secure_delete = ON; PRAGMA synchronous = OFF")
        index, fresh, live, trusted = Index(db), Index(other), set(), []
        for verb, some in steps:
            if verb == "add":
                index.add(LAB, [rows[i] for i in some])
                live |= some
            elif verb == "remove":
                index.remove(LAB, some)
                live -= some
            else:
                index.set_insiders(LAB, trusted := [ANN, BOB][: len(some) % 3])
            db.commit()
        index.purge_removed()
        db.commit()
        fresh.set_insiders(LAB, trusted)
        fresh.add(LAB, [rows[i] for i in live])
        for word in words:
            assert index.search(LAB, word, 9, [ANN, BOB]) == fresh.search(LAB, word, 9, [ANN, BOB])
    data = path.read_bytes()
    assert {i for i, word in enumerate(words) if word[1:].encode() in data} == live


def test_two_notes_far_apart_in_a_thread_do_not_have_all_of_it_read(index):
    index.add(LAB, [IndexRow(n, ANN, "filler", "hall", n) for n in range(1, 2_000)])
    steps = []
    index._db.set_progress_handler(lambda: steps.append(1), 100)
    index.add(
        LAB, [IndexRow(0, ANN, "pump", "hall", 0), IndexRow(2_000, ANN, "pump", "hall", 2_000)]
    )
    assert len(steps) < 50
    assert sorted(find(index, "pump")) == [0, 1, 2, 1_998, 1_999, 2_000]
    index.remove(LAB, [0, 2_000])
    assert find(index, "pump") == []


def test_one_common_word_does_not_outrank_the_nearest_note(index):
    fill(index, "The flat costs 900", *(f"Tom likes {x} very much" for x in range(12)))
    near = [(0, 0.8), *((row, 0.7 + row / 1000) for row in range(1, 13))]
    assert find(index, "how much is the rent?", near=near)[0] == 0
    assert 0 not in find(index, "what does Tom like?", near=near)


def test_a_rare_word_is_found_though_the_model_misses_it(index):
    fill(index, "Zork is down", *["something else"] * 50)
    near = [(row, 1 / row) for row in range(1, 51)]
    assert 0 in find(index, "tell me everything known about Zork", 3, near=near)


def test_coverage_tells_an_answer_from_a_chance_match(index):
    fill(index, "The pump leaks very much", "The valve is new")
    assert index.search(LAB, "which pump leaks?", 1)[0].coverage == 1
    assert 0 < index.search(LAB, "how much is the rent?", 1)[0].coverage < 0.4
