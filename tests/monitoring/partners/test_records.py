"""Sellers' records in words, their history, the reasons for awards, and avoidance in tasks."""

from types import SimpleNamespace

import pytest

from crdt.facts import TaskTerms
from crdt.facts.resources import AVOIDED_MAX
from crdt.reputation import FOUNDER_GOOD, SellerMasses
from econode.schemas.commands import CommandBid, CommandBids
from node.commands.peers.standings import render_opinions
from node.monitoring.partners import score_history
from node.monitoring.partners.award_reasons import explain_call, explain_command
from node.monitoring.partners.schemas import Opinion
from node.monitoring.partners.score_history import POINTS_MAX, ScoreHistory, add_point
from node.monitoring.partners.service import order_by_name
from node.monitoring.partners.standings import describe_record, list_task_scores
from node.monitoring.partners.summaries import summarize
from node.problem import Problem
from node.schemas.views import Score
from node.services.avoided import exclude_avoided
from node.services.direct_scores import DirectScores
from protocols.agents.ranking.records import AnswerCounts
from protocols.calls.routing import CallExperience

KEYS = [bytes([number]) * 32 for number in range(AVOIDED_MAX + 4)]
WORK = b"w" * 32


def test_a_record_keeps_what_others_claim_apart():
    own, other = Opinion("me", 3, 0, 1, 0, 0), Opinion("ann", 1_000, 2, 0, 0, 0)
    assert describe_record(own, [other, other], False) == (
        "1 wrong, 3 delivered for you; 4 failed, 2,000 delivered for 2 other buyers"
    )
    assert describe_record(None, [], False) == "no work known so far"


def test_machines_are_listed_as_a_person_would_sort_them():
    names = [None, "~ann", "node-10", "node-2", "Bob", "ann"]
    assert sorted(names, key=order_by_name) == ["ann", "Bob", "node-2", "node-10", "~ann", None]


def test_a_founders_fading_score_is_no_record():
    faded = SellerMasses(FOUNDER_GOOD).fold([]).fold([]).good
    masses = {b"idle": (faded, 0), b"worker": (faded + 1, 0), b"liar": (0, 1)}
    scores = [SimpleNamespace(agent=x, good=g, bad=b, score_ppm=1) for x, (g, b) in masses.items()]
    view = SimpleNamespace(number=2, scores=lambda: scores, explain=lambda _: ())
    assert list_task_scores(view).keys() == {b"worker", b"liar"}


def test_a_long_history_keeps_its_beginning_and_its_latest_changes():
    points = ()
    for time_ms in range(10_000):
        points = add_point(add_point(points, time_ms, time_ms), time_ms + 1, time_ms)
        assert len(points) <= POINTS_MAX
    assert (points[0], *points[-2:]) == ((0, 0), (9_998, 9_998), (9_999, 9_999))


@pytest.mark.parametrize("text", ["{", '{"version": 2, "sellers": {}}'])
async def test_an_unreadable_history_is_a_warning(tmp_path, text):
    (tmp_path / score_history.FILE).write_text(text)
    node = SimpleNamespace(home=SimpleNamespace(path=tmp_path), services={DirectScores: None})
    history = ScoreHistory(node)
    await history.load()
    (warning,) = history.list_warnings()
    assert "begins anew" in warning


@pytest.mark.parametrize(
    ("price", "fields", "reason"),
    [
        (50, {}, "it is cheaper"),
        (100, {}, "the bids are equal"),
        (105, {"score_ppm": 900_000}, "it has a better record"),
        (200, {}, "the better bidders could not take it then"),
    ],
)
def test_a_calls_winner_is_explained_by_its_greatest_advantage(price, fields, reason):
    winner = CallExperience(KEYS[0], **fields)
    assert explain_call(winner, [(winner, price), (CallExperience(KEYS[1]), 100)], 0) == reason


def test_a_commands_note_explains_only_its_own_winner():
    ann, bob = (CommandBid(x, x, "", 4, 4, rate=rate) for x, rate in (("ann", 0.3), ("bob", 0.1)))
    found = CommandBids((ann, bob), 3_600)
    notes = ["winning bid of ann: 1,080 credits a core-hour; it has your files"]
    assert explain_command(ann, found, notes) == "it has your files"
    assert explain_command(bob, found, notes) == "it checks the result of another seller"
    assert explain_command(bob, found, []) == "it is cheaper"


def make_place(offering, idle):
    agents = {key: SimpleNamespace(capabilities=[SimpleNamespace(id=WORK)]) for key in offering}
    agents |= {key: SimpleNamespace(capabilities=[]) for key in idle}
    state = SimpleNamespace(books=SimpleNamespace(agents=agents))
    node = SimpleNamespace(avoided=frozenset(KEYS))
    return SimpleNamespace(node=node, chain=SimpleNamespace(state=state))


def test_a_task_names_the_avoided_sellers_that_offer_its_work_first():
    terms = TaskTerms(avoid=(b"z" * 32,))
    assert exclude_avoided(make_place([], []), WORK, terms) is terms
    avoid = exclude_avoided(make_place(KEYS[-2:], KEYS[:-2]), WORK, terms).avoid
    assert (len(avoid), avoid[-3:]) == (AVOIDED_MAX, (*KEYS[-2:], b"z" * 32))
    with pytest.raises(Problem, match="at most 16 sellers, and this one must avoid 17"):
        exclude_avoided(make_place(KEYS[:AVOIDED_MAX], []), WORK, terms)


def test_the_score_for_commands_is_derived_in_the_figures_that_are_shown():
    masses = SellerMasses(300_000, 1_000_000)
    score = Score("bob", masses.good, masses.bad, masses.score_ppm(), False)
    opinions = (Opinion("me", 1, 1, 0, 200_000, 1_000_000),)
    fields = {"score_ppm": score.score_ppm, "record": "", "buyers": 2, "opinions": opinions}
    assert render_opinions(SimpleNamespace(**fields), score)[-2:] == [
        "  in all, good = 300000 and bad = 1000000",
        "  score = 10^6*good // (good + bad + 10^6) = 130434 ppm, or 13 %",
    ]


@pytest.mark.parametrize(
    ("counts", "task_score_ppm", "grades", "has_bad_tasks", "summary"),
    [
        ({"me": (3, 0, 0)}, None, [], False, "3 of 3 delivered; little is known yet"),
        ({"me": (8, 1, 1), "cy": (99, 0, 0)}, None, [], False, "8 of 10 delivered, 1 wrong"),
        ({"cy": (99, 1, 0)}, None, [], False, "others report 99 of 100 delivered"),
        ({}, 0, ["excellent"], False, "1 of 1 recent tasks good; little is known yet"),
        ({}, 900_000, [], False, "has done tasks"),
        ({}, 9, [], True, "its bad tasks outweigh the good ones; little is known yet"),
        (
            {"me": (10, 0, 0), "cy": (9, 0, 5)},
            None,
            [],
            False,
            "10 of 10 delivered; others report 5 wrong",
        ),
    ],
)
def test_a_summary_has_counts_and_words(counts, task_score_ppm, grades, has_bad_tasks, summary):
    opinions = [Opinion(buyer, *each, 0, 0) for buyer, each in counts.items()]
    standing = SimpleNamespace(new=False, opinions=opinions, task_score_ppm=task_score_ppm)
    ratings = [SimpleNamespace(grade=grade) for grade in grades]
    assert summarize(standing, "me", AnswerCounts(), ratings, has_bad_tasks) == summary


def test_own_verdicts_stay_in_a_summary_when_the_ledger_has_dropped_the_tasks():
    standing = SimpleNamespace(new=False, opinions=[], task_score_ppm=9)
    summary = summarize(standing, "me", AnswerCounts(16, 1), [], False)
    assert summary == "16 of 17 answers right for you"
