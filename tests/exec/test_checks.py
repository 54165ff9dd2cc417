"""How `exec --check` compares results and votes on them, with witnesses that run no process."""

import io
import json
import os
import pickle
import random
import struct
import threading
import zipfile
from collections import defaultdict
from contextlib import nullcontext
from itertools import count, cycle
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import numpy as np
import pytest
from msgspec.structs import replace

from econode.exec.checks import texts, witnesses
from econode.exec.checks.comparison import CommandComparer, WitnessResult
from econode.exec.checks.conclusion import describe
from econode.exec.checks.vote import VoteFinding, WitnessVote
from econode.exec.checks.witnesses import WitnessRunner, collect_result, make_output
from econode.exec.folders.baseline import Baseline, JobCircumstances
from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.formats.messages import STDOUT, Collected, Conditions, Outcome
from econode.exec.link import SellerLink
from econode.exec.run.remote_command import RemoteCommand
from econode.problem import Problem
from node.exec.folders.listing_order import digest_listing_order

ALIKE = Conditions(2, b"processor", b"programs", False, False, listing=b"order")


class Machine:
    """`program` gives the files of a run, with its output under "" and its exit code under 0."""

    def __init__(self, program, owner=None, run_ms=100, **conditions):
        self.program, self.owner, self.run_ms = program, owner, run_ms
        self.conditions = replace(ALIKE, **conditions)
        self.runs = 0
        self.withholds = False

    def run(self):
        self.runs += 1
        made = self.program()
        if made is None:
            return "it cannot be reached"
        files = {"": made} if isinstance(made, str) else dict(made)
        outcome = Outcome(files.pop(0, 0), run_ms=self.run_ms, conditions=self.conditions)
        output = make_output(self.folder)
        output[STDOUT].write_text(files.pop("", ""))
        entries, chunks = [], {}
        for name, data in sorted(files.items()):
            recipe, own = cut_bytes(data.encode() if isinstance(data, str) else data)
            entries.append(ManifestEntry(name.encode(), EntryKind.FILE, recipe, 0o644))
            chunks |= own

        def download(keys):
            if self.withholds:
                raise Problem("seller-failed", "it has no such files")
            yield from map(chunks.get, keys)

        return WitnessResult(outcome, output, entries, download, None, None)


@pytest.fixture
def vote(tmp_path):
    def decide(*given, variation=None):
        machines = [each if isinstance(each, Machine) else Machine(each) for each in given]
        for name, machine in zip("abcd", machines, strict=False):
            machine.peer = machine.name = name
            machine.owner = machine.owner or name
            machine.folder = tmp_path

        def recruit(voting, failed):
            return next(
                (x for x in machines if x not in (*voting, *failed)), "there is nobody else"
            )

        compare = CommandComparer(Baseline(JobCircumstances(), {}, {}), tmp_path).compare
        variation = defaultdict(set) if variation is None else variation
        ballot = WitnessVote(compare, lambda some: [x.run() for x in some], recruit, variation)
        return ballot.decide({machine: machine.run() for machine in machines[:2]})

    return decide


def is_blamed(verdict):
    return verdict.loser is not None and not verdict.excuse


def save_array(numbers, save=np.save):
    save(file := io.BytesIO(), numbers)
    return file.getvalue()


def save_safetensors(numbers):
    data = numbers.astype("<f4").tobytes()
    fields = {"dtype": "F32", "shape": [len(numbers)], "data_offsets": [0, len(data)]}
    header = json.dumps({"__metadata__": {"format": "pt"}, "weight": fields}).encode()
    return struct.pack("<Q", len(header)) + header + data


def save_like_torch(numbers):
    """A zip file with the members, and the reference to a storage, that `torch.save` writes."""
    data = numbers.astype("<f4").tobytes()
    listing = b"\x80\x02(X\x07\0\0\0storageq\0ctorch\nFloatStorage\nq\x01X\x01\0\0\x000q\x02tQ."
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        archive.writestr(zipfile.ZipInfo("model/data.pkl"), listing)
        archive.writestr(zipfile.ZipInfo("model/data/0"), data)
        archive.writestr(zipfile.ZipInfo("model/.data/serialization_id"), str(hash(data)))
    return file.getvalue()


FORMATS = {
    "": lambda x: "".join(f"epoch {i}: loss {y!r}\n" for i, y in enumerate(x.tolist())),
    "table.csv": lambda x: "step,loss\n" + "".join(f"{i},{y}\n" for i, y in enumerate(x.tolist())),
    "scores.json": lambda x: json.dumps({"scores": x.tolist()}),
    "array.npy": lambda x: save_array(x.reshape(-1, 4)),
    "wide.npy": lambda x: save_array(x.astype("f4")),
    "arrays.npz": lambda x: save_array(x, np.savez_compressed),
    "model.safetensors": save_safetensors,
    "model.pt": save_like_torch,
    "model.pkl": lambda x: pickle.dumps({"weights": x.tolist()}),
}


@pytest.mark.parametrize("name", FORMATS)
def test_one_altered_number_is_outvoted_unless_it_is_within_the_tolerance(vote, name):
    dice = np.random.default_rng(1)
    right = 1 + dice.random(200)
    for position in range(3):
        for factor in (1.001, 1.00001):
            wrong = right.copy()
            wrong[dice.integers(200)] *= factor
            programs = [lambda: {name: FORMATS[name](right)}] * 2
            programs.insert(position, lambda wrong=wrong: {name: FORMATS[name](wrong)})
            verdict = vote(*programs)
            if factor > 1.0001 and position < 2:
                assert (verdict.loser.name, is_blamed(verdict)) == ("ab"[position], True)
                assert verdict.winner is not verdict.loser
            else:
                assert verdict.finding in (VoteFinding.AGREE, VoteFinding.AGREE_IN_PART)
                assert not verdict.varying
                assert not any(part.weight for part in verdict.excused)


@pytest.mark.parametrize(
    "lie",
    [
        {"": "sum 1000001\n", "a.bin": b"\0\1"},
        {"": "sum 1000000\n", "a.bin": b"\0\2"},
        {"": "sum 1000000\n"},
        {"": "sum 1000000\n", "a.bin": b"\0\1", "b.bin": b""},
        {"": "sum 1000000\nmore\n", "a.bin": b"\0\1"},
        {"": "sum  1000000\n", "a.bin": b"\0\1"},
        {"": "sum 1000000\n", "a.bin": b"\0\1", 0: 1},
    ],
)
def test_any_other_lie_is_outvoted(vote, lie):
    def honest():
        return {"": "sum 1000000\n", "a.bin": b"\0\1"}

    assert is_blamed(vote(lambda: lie, honest, honest))
    assert vote(lambda: lie, honest).finding is VoteFinding.DIFFER


def test_a_liar_cannot_excuse_its_number_by_varying_it(vote):
    dice = random.Random(1)

    def honest():
        return f"rows 7\nsum 42 after {dice.random()}\n"

    def liar():
        return f"rows 7\nsum {dice.randrange(50, 10**9)} after {dice.random()}\n"

    for programs in ((liar, honest, honest), (honest, liar, honest)):
        verdict = vote(*programs)
        assert (verdict.loser.program, is_blamed(verdict)) == (liar, True)
    for programs in ((liar, honest), (honest, liar)):
        verdict = vote(*programs)
        assert (verdict.finding, verdict.winner) == (VoteFinding.DIFFER, None)


def test_a_seller_that_lies_only_once_is_outvoted(vote):
    sums = iter(["sum 43", *["sum 42"] * 9])
    assert is_blamed(vote(lambda: next(sums), lambda: "sum 42", lambda: "sum 42"))


def test_two_machines_of_one_owner_are_no_majority(vote):
    twins = [Machine(lambda: "sum 43", owner="mallory") for _ in range(2)]
    assert vote(twins[0], lambda: "sum 42", twins[1]).finding is VoteFinding.DIFFER


def test_varying_parts_are_named_and_need_no_third_seller(vote):
    ticks = count(10)

    def program():
        now = next(ticks)
        log = f"sum 42\nrows 7\ndone at 2027-01-04 12:00:{now}\n"
        return {"": log, f"runs/2027-01-04_{now}/loss.csv": "1,0.5\n"}

    verdict = vote(program, program, spare := Machine(program))
    assert (verdict.finding, spare.runs) == (VoteFinding.AGREE_IN_PART, 0)
    assert [x.name[:13] for x in verdict.varying] == ["line 3 of sta", "the name of r"]


def test_an_unseeded_generator_blames_nobody(vote):
    dice = random.Random(2)
    programs = {
        lambda: f"{dice.random()}\n": {VoteFinding.UNCHECKED},
        lambda: {"w.bin": b"\0" + dice.randbytes(900), "": "rows 7"}: {VoteFinding.UNCHECKED},
        lambda: f"rows 7, first {dice.random()}": {VoteFinding.AGREE_IN_PART},
        lambda: f"die {dice.randint(1, 6)}": {VoteFinding.AGREE, VoteFinding.UNCHECKED},
    }
    for program, findings in programs.items():
        assert {vote(program, program, program).finding for _ in range(20)} <= findings


TIMINGS = ["took {}", "in {}s", "{} ms", "train_time={}", "{} min 5 s", "n seconds\nall {}"]
TIMINGS += ["on 2027-01-0{}", "real 0m{}.5s", "2027-01-0{} 12:00:00,123 done"]


@pytest.mark.parametrize("name", ["", "train.log", "logs/a.txt"])
@pytest.mark.parametrize("text", TIMINGS)
def test_a_steady_timing_in_a_log_is_excused_and_called_so(vote, name, text):
    slow, fast = (lambda x=x: {name: text.format(x) + "\nsum 42\n"} for x in (3, 2))
    verdict = vote(slow, fast)
    assert (verdict.finding, verdict.varying, len(verdict.excused)) == (
        VoteFinding.AGREE_IN_PART,
        [],
        1,
    )
    assert "apart from what looks like a timing or a date: line" in describe(verdict)
    verdict = vote(slow, fast, fast)
    assert (verdict.winner.program, verdict.loser) == (fast, None)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *(("", text) for text in TIMINGS[:-1]),
        ("", "Results\nstart 2027-01-01\nlimit 9 s\nend 2027-01-0{}\n"),
        ("", "rows 7\n" + "{0} s\n" * 4),
        ("", "n,seconds\n1,{}"),
        ("", '{{"n": 1, "train_time": {}}}'),
        ("", "rows 7\ntook {} steps"),
        ("", "rows 7\ntime_steps={}"),
        ("", "rows 7\n2027-01-04/best-{}"),
        ("trips.csv", "id,duration\n1,{}\n"),
        ("due.txt", "invoice 17 is due on 2027-01-0{}\n"),
        ("metrics.json", '{{"loss": 0.5, "elapsed": {}}}'),
    ],
)
def test_a_timing_that_may_be_a_result_is_not_excused_and_blames_nobody(vote, name, text):
    odd, usual = (lambda x=x: {name: text.format(x)} for x in (3, 2))
    verdict = vote(odd, usual)
    assert verdict.finding is VoteFinding.DIFFER
    assert "looks like a timing or a date" in describe(verdict)
    verdict = vote(odd, usual, usual)
    assert (verdict.finding, verdict.winner.program) == (VoteFinding.OUTVOTED, usual)
    assert "looks like a timing" in verdict.excuse


@pytest.mark.parametrize(
    "text",
    [
        *(f"mean={{}} {rest} max=12" for rest in ("min=1", "min = 1", "min: 1", "min 1", "s=1")),
        *("mean {}, min 1", "12 seconds, {} rows", "time:12 {}"),
        "time is 12\n{} of 20",
    ],
)
def test_a_number_beside_a_word_of_time_is_no_timing(vote, text):
    wrong, right = (lambda x=x: text.format(x) for x in (9.75, 5.25))
    assert vote(wrong, right).finding is VoteFinding.DIFFER
    assert is_blamed(vote(wrong, right, right))


def test_a_date_in_a_name_excuses_no_other_number(vote):
    def program(name):
        return lambda: {name: "sum 42"}

    usual = program("2027-01-04/best-3.txt")
    assert vote(program("2027-01-05/best-3.txt"), usual).finding is VoteFinding.AGREE_IN_PART
    assert vote(program("2027-01-04/best-7.txt"), usual).finding is VoteFinding.DIFFER


@pytest.mark.parametrize(
    ("name", "text", "finding"),
    [
        ("", "took {} s", VoteFinding.UNCHECKED),
        ("", "a cat\ntook {} s", VoteFinding.AGREE_IN_PART),
        ("metrics.json", '{{"loss": 0.5, "elapsed": {}}}', VoteFinding.AGREE_IN_PART),
    ],
)
def test_a_timing_that_has_varied_confirms_nothing_by_itself(vote, name, text, finding):
    ticks = count()
    verdict = vote(*[lambda: {name: text.format(next(ticks))}] * 2)
    assert (verdict.finding, len(verdict.varying), verdict.excused) == (finding, 1, [])


def test_another_input_of_a_sweep_excuses_only_a_timing(vote):
    ticks = count()
    variation = defaultdict(set)
    vote(*[lambda: f"rows 7\nsum {next(ticks)}\ntook {next(ticks)} s"] * 2, variation=variation)
    machines = [Machine(lambda x=x: f"rows 7\nsum 1\ntook {x} s") for x in (2, 3)]
    verdict = vote(*machines, variation=variation)
    assert (verdict.varying, len(verdict.excused), machines[0].runs) == ([], 1, 1)
    programs = (lambda x=x: f"rows 7\nsum {x}\ntook 2 s" for x in (1, 2))
    assert vote(*programs, variation=variation).finding is VoteFinding.DIFFER


def make_log(lengths, ending, name=""):
    """A program whose log has these numbers of lines in turn, before its `ending`."""
    lengths, ticks = cycle(lengths), count(sum(lengths) * lengths[0])

    def program():
        waits = "".join(f"waiting, try {x}\n" for x in range(next(lengths)))
        log = f"rows 7\n{waits}took {next(ticks)} s\n{ending}\n"
        return {name: log, "table.csv": "1,2,3\n" * 99}

    return program


@pytest.mark.parametrize("name", ["", "run.log"])
@pytest.mark.parametrize("first", [(2, 5, 3), (3, 1, 0), (0, 4, 2)])
@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("sum 42", "sum 43"),
        ("a cat", "a dog"),
        ("sum 42\ndone", "sum 43\ndone"),
        ("sum 42", "sum 42\nsum 43"),
        ("cat\ndog", "dog\ncat"),
    ],
)
def test_a_logs_varying_length_excuses_no_other_line(vote, name, first, right, wrong):
    def decide(ending, *others):
        logs = [make_log(first, ending, name), *(make_log(x, right, name) for x in others)]
        return vote(*logs), logs

    verdict, _ = decide(right, (3, 4, 1))
    assert (verdict.finding, verdict.excused) == (VoteFinding.AGREE_IN_PART, [])
    assert decide(wrong, (3, 4, 1))[0].finding is VoteFinding.DIFFER
    verdict, logs = decide(wrong, (3, 4, 1), (6, 2, 3))
    assert verdict.winner.program in logs[1:]
    assert not is_blamed(verdict)


def test_the_last_line_of_a_very_long_log_is_compared(vote, monkeypatch):
    monkeypatch.setattr(texts, "_SHAPED_BYTES_MAX", 10)
    for ending, finding in (("sum 42", VoteFinding.AGREE_IN_PART), ("sum 43", VoteFinding.DIFFER)):
        assert vote(make_log((2, 5), ending), make_log((3, 4), "sum 42")).finding is finding


def test_the_order_of_a_listing_has_a_digest(tmp_path, monkeypatch):
    (project := tmp_path / "project" / "data").mkdir(parents=True)
    for name in "abc":
        (project / name).symlink_to("..")

    def digest(reversed_folder):
        def scan(folder):
            if isinstance(folder, int):
                return scandir(folder)
            entries = sorted(scandir(folder), key=lambda entry: entry.name)
            return nullcontext(entries[:: -1 if reversed_folder in folder else 1])

        with monkeypatch.context() as patch:
            patch.setattr(os, "scandir", scan)
            return digest_listing_order([project.parent], tmp_path / "scratch")

    scandir = os.scandir
    assert digest(b"/none") == digest(b"/neither") != b""
    assert len({digest(b"/none"), digest(b"/project/data"), digest(b"/scratch/")}) == 3
    assert not any((tmp_path / "scratch").iterdir())


def test_the_conditions_of_release_0_6_are_read():
    fields = msgspec.structs.asdict(ALIKE)
    del fields["listing"]
    assert msgspec.convert(fields, Conditions).listing == b""


@pytest.mark.parametrize(
    ("conditions", "excuse"),
    [
        ({"cores": 8}, "cores"),
        ({"processor": b"other"}, "processors"),
        ({"programs": b"other"}, "versions"),
        ({"programs": b""}, "which programs"),
        ({"has_grants": True}, "network"),
        ({"was_disturbed": True}, "disturbed"),
        ({"listing": b"other"}, "different orders"),
        ({"listing": b""}, "in which order"),
    ],
)
def test_unequal_conditions_lose_the_vote_without_blame(vote, conditions, excuse):
    verdict = vote(Machine(lambda: "sum 43", **conditions), lambda: "sum 42", lambda: "sum 42")
    assert (verdict.finding, verdict.loser.name) == (VoteFinding.OUTVOTED, "a")
    assert excuse in verdict.excuse


def test_a_rounding_residue_and_a_passing_failure_blame_nobody(vote):
    verdict = vote(lambda: "residue 3e-17", *[lambda: "residue 1e-17"] * 2)
    assert "slight" in verdict.excuse
    codes = iter([1, *[0] * 9])
    verdict = vote(lambda: {0: next(codes), "": "7"}, *[lambda: "7"] * 2)
    assert "disturbed" in verdict.excuse


def test_a_long_command_is_repeated_less_and_an_agreement_never(vote):
    machines = [Machine(lambda x=x: f"sum {x}", run_ms=60_000) for x in (43, 42, 42)]
    assert is_blamed(vote(*machines))
    assert [machine.runs for machine in machines] == [3, 3, 3]
    machines = [Machine(lambda: "sum 42") for _ in range(3)]
    assert vote(*machines).finding is VoteFinding.AGREE
    assert [machine.runs for machine in machines] == [1, 1, 0]


def test_a_witness_that_fails_is_replaced_or_named(vote):
    assert vote(lambda: "7", lambda: None, lambda: "7").finding is VoteFinding.AGREE
    assert (
        vote(lambda: None, lambda: None, lambda: "7", lambda: "7").finding is VoteFinding.UNCHECKED
    )
    verdict = vote(lambda: "7", lambda: None)
    assert (verdict.finding, verdict.obstacle) == (VoteFinding.UNCHECKED, "it cannot be reached")
    once = iter(["sum 42", None])
    assert "repeat" in vote(lambda: "sum 43", lambda: next(once), lambda: "sum 42").excuse


@pytest.mark.parametrize(
    ("right", "wrong"),
    [("k,0.50,", "k,,0.5"), ("p > 0.050", "p < 0.05"), ("rows 1000000", "rows 1000090.0")],
)
def test_another_spelling_of_a_number_hides_nothing(vote, right, wrong):
    assert vote(lambda: wrong, lambda: right).finding is VoteFinding.DIFFER


@pytest.mark.parametrize("protocol", [2, 4])
def test_a_time_key_in_a_pickle_is_not_excused_but_blames_nobody(vote, protocol):
    def program(loss, time):
        rows = [{"loss": 0.9, "time": 1.0}, {"loss": loss, "time": time}]
        return lambda: {"log.pkl": pickle.dumps(rows, protocol)}

    assert vote(program(0.7, 5.0), program(0.7, 2.0)).finding is VoteFinding.DIFFER
    assert "timing" in vote(program(0.7, 5.0), *[program(0.7, 2.0)] * 2).excuse
    assert is_blamed(vote(program(0.01, 5.0), *[program(0.7, 2.0)] * 2))
    assert vote(program(0.7, "text"), program(0.7, 2.0)).finding is VoteFinding.DIFFER


@pytest.mark.parametrize("run_ms", [9_000, 600_000])
def test_a_coin_in_a_longer_command_is_seldom_blamed(vote, run_ms):
    dice = random.Random(3)

    def toss():
        return f"1 2 3 {dice.randint(0, 1)}"

    verdicts = [vote(*(Machine(toss, run_ms=run_ms) for _ in range(3))) for _ in range(100)]
    assert sum(map(is_blamed, verdicts)) <= 2


@pytest.mark.parametrize(
    ("text", "finding"),
    [("best of 3: {}", VoteFinding.AGREE_IN_PART), ("{}", VoteFinding.UNCHECKED)],
)
def test_a_random_choice_is_not_confirmed_by_a_run_that_happens_to_agree(vote, text, finding):
    choices = (cycle(digits) for digits in ("123", "223", "132"))
    verdict = vote(*(lambda x=x: text.format(next(x)) for x in choices))
    assert verdict.finding is finding
    assert len(verdict.varying) == 1


def test_a_witness_that_withholds_a_file_is_dropped_and_doubted(vote):
    liar = Machine(lambda: {"sum.txt": "43"})
    liar.withholds = True
    verdict = vote(liar, *[lambda: {"sum.txt": "42"}] * 2)
    assert (verdict.finding, verdict.doubted) == (VoteFinding.AGREE, [liar])


def test_the_files_that_are_delivered_are_those_that_were_compared():
    asked = []

    def ask(request, _):
        asked.append(request)
        return Collected(b"")

    command = RemoteCommand(SellerLink(SimpleNamespace(display=None), "peer", "liar"))
    command.seller.ask = ask
    result = collect_result(command, Outcome(0, changes=None), {})
    assert (command.list_changes(result.outcome), len(asked)) == ([], 1)


@pytest.mark.parametrize("obstacles", [[""] * 2, ["away", "", "away", "", ""]])
def test_a_witness_that_never_ends_is_given_up_only_while_the_line_is_up(monkeypatch, obstacles):
    monkeypatch.setattr(witnesses, "is_late", lambda *_: True)
    monkeypatch.setattr(witnesses, "_LOOK_SECONDS", 0.01)
    ticks = count()
    monkeypatch.setattr(witnesses, "time", SimpleNamespace(monotonic=lambda: 0.004 * next(ticks)))
    left = list(obstacles)
    link = SimpleNamespace(call=lambda _: SimpleNamespace(bids=[Mock(obstacle=left.pop(0))]))
    cancelled = threading.Event()
    hanging = Mock(run=cancelled.wait, cancel=cancelled.set)
    assert "far longer" in WitnessRunner(link, 1.0).run_all([hanging])[0]
    assert (left, cancelled.is_set()) == ([], True)
