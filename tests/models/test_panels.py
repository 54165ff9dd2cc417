"""How a panel compares, awaits and marks its members' answers, on a simulated clock."""

import json
import math
import random
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from node.calls.exchanges import BilledCall
from node.calls.orders import CallReceipt
from node.home.config_calls import Panel
from node.models.judging.record_book import ModelRecords
from node.models.panels.ballot import PanelBallot
from node.models.panels.marking import is_right
from node.models.panels.members import PanelMembers
from node.models.panels.questions import KnownQuestion
from node.models.panels.session import PanelSession
from node.models.panels.spelling import normalize
from node.models.panels.weights import Weights
from node.models.thoughts import drop_thoughts
from node.problem import Problem

STUCK = math.inf, ""


@pytest.fixture(autouse=True)
def _without_threads(monkeypatch):
    """The simulated clock would run on while a thread works."""

    async def run_sync(function, *arguments):
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", run_sync)


@pytest.mark.parametrize(
    "text",
    [
        "<think>Hm</think>\n\n42",
        "Six sevens.\n</think>\n42",
        "<think>a</think><think>I end with </think> later</think>42",
        "<|start|>assistant<|channel|>analysis<|message|>Hm<|channel|>final<|message|>42",
        "[THINK]Hm[/THINK]42",
        "◁think▷Hm◁/think▷42",
        "<seed:think>Hm</seed:think>42",
        "<think>Is it `</think>`?</think><answer>\n42\n</answer>",
        "<|channel>thought\nHm<channel|>42",
        "<|channel|>analysis<|message|>Hm<|end|><|start|>assistant<|channel|>final<|message|>42",
        "Here is my thought process: Hm. Here is my response: 42",
    ],
)
def test_thoughts_are_dropped_however_they_are_marked(text):
    assert drop_thoughts(text) == "42"


def test_an_answer_about_such_marks_stays_and_unended_thoughts_are_no_answer():
    for text in (
        "It ends with `</think>`.",
        "It ends with </think>.",
        "Write <think>a</think> first",
        "Here is my response: a",
    ):
        assert drop_thoughts(text) == text
    assert drop_thoughts("<think>Hm, 42") == ""


@pytest.mark.parametrize(
    "same",
    [
        [
            "**Paris.**",
            '"paris"',
            "“Paris”.",
            "« Paris »",
            "「Paris」。",
            "\uff30\uff41\uff52\uff49\uff53",
            "Paris!",
        ],
        ["café", "cafe\u0301", "CAFÉ."],
        ["it's -5", "it\u2019s \u22125"],
        ['```json\n{"b": 1, "a": "é"}\n```', '{"a":"e\u0301","b":1}'],
        ["*", "`*`", '"*".'],
    ],
)
def test_answers_that_differ_only_in_form_are_one_vote(same):
    assert len(set(map(normalize, same))) == 1


def test_signs_that_change_the_meaning_count():
    answers = [
        "*",
        "**",
        ".",
        "...",
        "!",
        "-5",
        "5",
        "5!",
        "5'",
        '5"',
        ".5",
        "x²",
        "x2",
        "C",
        "C*",
        "C++",
        "f",
        "f'",
        "n",
        "n!",
        "Paris",
        "Paris?",
        "½",
        "12",
    ]
    assert len(set(map(normalize, answers))) == len(answers)


def test_no_text_makes_the_readers_of_answers_fail():
    dice = random.Random(1)
    pieces = [
        *"\"'`*.!?,-(){}[]\\ \n0179aA²",
        " or ",
        "not ",
        "</think>",
        "<think>",
        "```",
        "\u0301",
    ]
    for _ in range(3_000):
        reply, asked, known = ("".join(dice.choices(pieces, k=dice.randrange(9))) for _ in "123")
        question = KnownQuestion(asked, known)
        assert is_right(known, question, [question])
        assert is_right(drop_thoughts(reply), question, [question]) in (True, False)


QUESTIONS = [
    KnownQuestion("What is 6 * 7?", 42),
    KnownQuestion("What is the capital of France?", "Paris"),
    KnownQuestion("Which lies in Peru: Oslo, Lima or Riga?", "Lima"),
    KnownQuestion("Is 7 prime?", "yes"),
    KnownQuestion("In which country is Lyon?", "France"),
    KnownQuestion("And Italy's capital?", "Rome"),
    KnownQuestion("What is 10 - 5?", 5),
    KnownQuestion("Is 9 prime?", "no"),
    KnownQuestion("中国的首都", "北京"),
]


@pytest.mark.parametrize(
    ("index", "right", "wrong"),
    [
        (
            0,
            ["6 * 7 = 42.", "It is **42.0**"],
            ["420", "-42", "4.2", "41 or 42", "42, no, 43", "It is not quite 42"],
        ),
        (
            1,
            ["The capital of France is Paris."],
            ["Not Paris.", "Paris or Lyon", "Paris, Rome", "Paris, Nice, Metz"],
        ),
        (2, ["Lima lies in Peru."], ["Lima and Riga", "Oslo, Lima or Riga", "Limassol"]),
        (6, ["10 - 5 = 5"], ["10 - 5 = 10"]),
        (7, ["No, it is not."], ["I have no idea."]),
        (8, ["中国的首都是北京。"], ["上海"]),
        (3, ["Yes, 7 is prime."], ["Yes and no.", "My eyes say 7"]),
    ],
)
def test_a_sentence_is_right_if_it_gives_the_known_answer_and_no_other(index, right, wrong):
    marked = [x for x in (*right, *wrong) if is_right(x, QUESTIONS[index], QUESTIONS)]
    assert marked == right


@pytest.mark.parametrize("seed", range(50))
def test_a_vote_that_stops_early_has_the_whole_votes_winner(seed):
    dice = random.Random(seed)
    weights = [dice.choice([1, 1, 1, 3.5]) for _ in range(dice.randint(2, 7))]
    answers = [dice.choice(["a", "a", "b", "c", None]) for _ in weights]
    early, whole = PanelBallot(weights), PanelBallot(weights)
    while asked := early.list_next():
        for member in asked:
            early.note(member, answers[member])
    for member, answer in enumerate(answers):
        whole.note(member, answer)
    assert early.find_winner() == whole.find_winner()


class Models:
    """`answer` gives a request's seconds of silence, and its text. A final … marks a cut one."""

    def __init__(self, answer):
        self.answer, self.asked, self.cancelled = answer, [], {}

    async def ask(self, body, deliver, withdrawal):
        self.asked.append(request := json.loads(body))
        seconds, *pieces = self.answer(request)
        try:
            for piece in pieces:
                await trio.sleep(seconds)  # simulated work
                reason = "length" if piece.endswith("…") else None
                choice = {"delta": {"content": piece}, "finish_reason": reason}
                await deliver([json.dumps({"choices": [choice]}).encode()])
        except trio.Cancelled:
            self.cancelled[request["model"]] = withdrawal.is_withdrawn
            raise
        return CallReceipt(bytes(32), BilledCall(1, 1, 1), [])

    def make_members(self):
        return PanelMembers(self.ask, "", 600)


async def decide(way, answers):
    models = Models(lambda request: answers[int(request["model"])])
    panel = Panel(models=("0", "1", "2"), way=way, judge="3" if way == "judge" else None)
    sitting = PanelSession(
        panel, {"messages": [{"content": "?"}]}, models.make_members(), [1, 1, 1]
    )
    return (await sitting.decide()).text, models


@pytest.mark.parametrize(
    ("way", "answers", "expected"),
    [
        ("vote", ["It is…", "It is…", "42"], "42"),
        ("vote", ["A…", "B…", "B…"], "B…"),
        ("judge", ["42", "42", "42", "The best…"], "42"),
        ("vote", ["41", "Hm</think>42", "<think>So</think>42"], "42"),
    ],
)
async def test_a_cut_answer_counts_only_if_none_is_whole(way, answers, expected):
    assert (await decide(way, [(0, x) for x in answers]))[0] == expected


async def test_no_thought_reaches_the_judge(autojump_clock):
    text, models = await decide("judge", [(1, "secret</think>42")] * 4)
    assert (text, "secret" in str(models.asked)) == ("42", False)


@pytest.mark.parametrize(
    ("way", "answers", "seconds_max", "cancelled"),
    [
        ("vote", [STUCK, (1, "42"), (1, "42")], 13, {"0": True}),
        ("vote", [(5, *"slow" * 99), (1, "42"), (1, "42")], 15, {"0": True}),
        ("vote", [STUCK, STUCK, (1, "42")], 132, {"0": False, "1": False}),
        ("vote", [(45, "42"), (45, "42"), (1, "41")], 46, {}),
        ("judge", [STUCK, (1, "42"), (1, "42"), STUCK], 63, {"0": False, "3": False}),
        ("second-round", [(1, "42"), STUCK, (1, "41")], 33, {"1": False}),
    ],
)
async def test_a_slow_member_does_not_hold_up_the_panel(
    autojump_clock, way, answers, seconds_max, cancelled
):
    text, models = await decide(way, answers)
    assert (text, models.cancelled) == ("42", cancelled)
    assert trio.current_time() < seconds_max


async def test_a_member_that_keeps_thinking_keeps_its_vote(autojump_clock):
    thinking = 5, *"hm" * 30, "</think>42"
    assert (await decide("vote", [(1, "41"), thinking, (1, "42")]))[0] == "42"
    text, models = await decide("vote", [thinking, thinking, (1, "41")])
    assert (text, len(models.asked)) == ("42", 2)


@pytest.fixture
async def grader(tmp_path, nursery):
    lines = (json.dumps({"question": str(x), "answer": x}) for x in range(10))
    (tmp_path / "known").write_text("\n".join(lines))
    node = SimpleNamespace(home=SimpleNamespace(path=tmp_path))
    node.services = {ModelRecords: ModelRecords(node)}
    nursery.start_soon((weights := Weights(node)).run)
    await trio.testing.wait_all_tasks_blocked()
    panel = Panel(models=("good", "other"), known_answers="known")

    async def grade(models):
        await weights.find(panel, models.make_members())
        return [(x.right, x.answered) for x in await weights.describe(panel)]

    return grade


@pytest.mark.parametrize("is_stuck", [False, True])
async def test_an_outage_is_no_grade_and_is_asked_again(autojump_clock, grader, is_stuck):
    back_at = 100

    def answer(request):
        if request["model"] == "good" and trio.current_time() > back_at:
            return 1, "It is " + request["messages"][0]["content"]
        if is_stuck:
            return STUCK
        raise Problem("seller-failed", "overloaded", status=502)

    assert await grader(models := Models(answer)) == [(0, 0), (0, 0)]
    assert trio.current_time() < 70
    await trio.sleep(5_000)  # simulated work
    assert sum(x["model"] == "other" for x in models.asked) == 5 * 8
    assert await grader(models) == [(10, 10), (0, 0)]


async def test_a_member_that_trickles_does_not_hold_up_the_grading(autojump_clock, grader):
    assert await grader(Models(lambda _: (25, *"x" * 999))) == [(0, 0), (0, 0)]
    assert trio.current_time() < 250


async def test_an_answer_that_our_limit_cut_is_asked_once_more(autojump_clock, grader):
    def answer(request):
        is_cut = request["model"] == "other" or request["max_tokens"] <= 1_024
        return 1, "<think>Hm…" if is_cut else "Hm</think>" + request["messages"][0]["content"]

    assert await grader(models := Models(answer)) == [(10, 10), (0, 0)]
    await trio.sleep(5_000)  # simulated work
    assert len(models.asked) == 40
