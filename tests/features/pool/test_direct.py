"""The Executor's direct path against sellers that are slow, busy, gone or dishonest. The node and
its line are stand-ins here; `test_direct_on_nodes.py` has real ones."""

import warnings
from collections import Counter, deque

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from econode import values
from econode.client.transport import finish
from econode.errors import Error, NotReproducible, TaskFailed
from econode.formats.direct_packs import Failure, decode_input
from econode.formats.file_list import NamedFile, encode_with_files
from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED, encode_results
from econode.jobs.record import Record
from econode.pool.calls import Call, Program
from econode.pool.capture.offer import Offer
from econode.pool.capture.offer_rules import OfferRules
from econode.pool.capture.store import Store
from econode.pool.intake import Intake
from econode.pool.remote.direct import Direct
from econode.pool.remote.downloads import Downloads
from econode.pool.remote.line import Ending
from econode.pool.remote.market import Market
from econode.pool.remote.purse import Purse
from econode.pool.results.disputes import Disputes
from econode.pool.results.endings import Endings
from econode.pool.sampling import Sampler
from econode.pool.scheduling.records import Records
from econode.runtime.function_call import RETURNED

CODE = NamedFile(bytes(32), 1, "function")
pytestmark = pytest.mark.filterwarnings("ignore:nobody checks")


def answer(numbers, seconds=0.01, shift=0):
    bodies = (encode_with_files([], values.encode((RETURNED, x + shift))) for x in numbers)
    billed_s = seconds * len(numbers)
    return Ending(encode_results([(OUTPUT, x) for x in bodies]), int(1e5 * billed_s), billed_s)


def fail(failure):
    def seller(numbers):
        rest = [(LEFT_OUT, b"")] * (len(numbers) - 1)
        return Ending(encode_results([(REJECTED, failure + b"no\x1b"), *rest]), 0, 0.0, 30.0)

    return seller


SELLERS = {
    "honest": answer,
    "liar": lambda numbers: answer(numbers, shift=1),
    "dawdler": lambda numbers: answer(numbers, seconds=0.5),
    "gone": lambda _: Ending(Error("seller-failed", "the connection was lost")),
    "busy": lambda numbers: Ending(encode_results([(LEFT_OUT, b"")] * len(numbers))),
    "garbled": lambda _: Ending(b"nonsense"),
    "unfit": fail(Failure.SELLER),
    "impatient": fail(Failure.ALLOWANCE),
}


class Job:
    """A function that returns its number, with sellers named by their kind and a digit."""

    is_open = True

    def __init__(self, folder, names, count, checks="spot", passed=0, **kinds):
        self.names, self.passed, self.kinds = names, passed, SELLERS | kinds
        self.sent, self.heads, self.ran, self.told = deque(), [], Counter(), []
        endings, records, self.purse = Endings(folder, None), Records(), Purse()
        self.queue, downloads = endings.placement.queue, Downloads(None, endings)
        self.disputes = Disputes(self.queue, endings, folder, 0.0, False, records)
        sampler = Sampler(endings, downloads, checks, 0.0, False, records)
        intake = Intake(endings, self.disputes, downloads, sampler, True)
        parts = records, self.purse, Record(self), Offer(OfferRules(), Store(None, folder))
        self.direct = Direct(self, Market(self, {}), intake, *parts, checks)
        self.direct._courier.line = self
        self.program = Program(CODE, CODE, False, frozenset())
        self.calls = [Call(self.program, str(number).encode(), {}) for number in range(count)]
        for call in self.calls:
            self.queue.put(call)

    async def ask_json(self, *_, body):
        self.told.append(body)
        fields = {
            "slots": 1,
            "rate": 0.1,
            "passed": self.passed,
            "suspect": False,
            "avoided": False,
        }
        sellers = [{"peer": name, **fields} for name in self.names]
        return {"sellers": sellers, "cores": 0, "memory_bytes": 0, "trading": True}

    def send(self, seller, _, data, then):
        head, items = decode_input(data)
        self.heads.append(head)
        self.ran[seller] += len(items)
        self.sent.append((then, self.kinds[seller.rstrip("0123456789")]([*map(int, items)])))
        return len(self.heads)

    def run(self, choose=lambda _: 0):
        """End the packs, in the order that `choose` gives. Returns each call's outcome."""
        finish(self.direct.look())
        while self.sent:
            self.sent.rotate(-choose(len(self.sent)))
            then, ending = self.sent.popleft()
            then(ending)
        self.disputes.stop()
        futures = (call.future for call in self.calls)
        return [(x.exception() or x.result()) if x.done() else None for x in futures]


@settings(max_examples=60, deadline=None)
@given(st.sets(st.sampled_from(sorted(set(SELLERS))), max_size=3), st.randoms())
def test_beside_two_honest_sellers_no_other_gives_a_wrong_result(tmp_path_factory, others, chance):
    job = Job(tmp_path_factory.getbasetemp(), [*sorted(others), "honest1", "honest2"], 60, "all")
    with warnings.catch_warnings(action="ignore"):
        assert job.run(chance.randrange) == list(range(60))
    assert (job.queue.has_out, job.direct.is_busy) == (False, False)
    assert set(job.disputes.wrong) <= {"liar"}


def test_a_new_liar_gets_no_result_through_and_the_node_is_told(tmp_path):
    job = Job(tmp_path, ["liar", "honest1", "honest2"], 500)
    with pytest.warns(UserWarning, match="worker liar gave a wrong result"):
        assert job.run() == list(range(500))
    finish(job.direct.partners.look(is_due=True))
    assert (job.told[-1]["outvoted"], "liar" in job.told[-1]["passed"]) == (["liar"], False)


def test_two_sellers_that_differ_give_no_result_and_nobody_is_outvoted(tmp_path):
    job = Job(tmp_path, ["liar", "honest"], 2)
    assert [type(each) for each in job.run()] == [NotReproducible] * 2
    assert job.disputes.wrong == []


def test_checks_become_rare_as_a_record_grows(tmp_path):
    def count_checks(passed):
        job = Job(tmp_path, ["honest1", "honest2"], 640, passed=passed)
        assert job.run() == list(range(640))
        return job.ran.total() - 640

    assert 2 <= count_checks(1_000) < 55 < count_checks(0)


def test_a_seller_that_costs_far_more_than_the_others_is_dropped(tmp_path):
    job = Job(tmp_path, ["dawdler", "honest1", "honest2"], 5_000, "none")
    with pytest.warns(UserWarning, match="dawdler costs 50 times the usual") as told:
        assert job.run() == list(range(5_000))
    assert (len(told), job.ran["dawdler"] < 150, job.program.avoid) == (1, True, {"dawdler"})


@pytest.mark.parametrize(("check_s", "avoided"), [(0.01, {"dawdler"}), (0.4, set())])
def test_a_lone_seller_is_compared_with_the_checks_of_its_own_calls(tmp_path, check_s, avoided):
    job = Job(tmp_path, ["dawdler"], 200, "none")
    job.program.runs_here, job.program.checked, job.program.check_seconds = True, 3, 3 * check_s
    job.queue.note_run(job.program, 0.001)  # the first calls of the map are short
    job.queue.count_spare = lambda *_: len(job.queue.list_waiting())
    with warnings.catch_warnings(action="ignore"):
        job.run()
    assert job.program.avoid == avoided


def test_one_long_call_does_not_make_its_seller_dear(tmp_path):
    def uneven(numbers):
        return answer(numbers, 0.01 + (25 / len(numbers) if 700 in numbers else 0))

    job = Job(tmp_path, ["uneven1", "uneven2"], 2_000, "none", uneven=uneven)
    assert (job.run(), job.program.avoid) == (list(range(2_000)), set())


def test_the_last_seller_is_not_dear_beside_one_that_left_before_the_long_calls(tmp_path):
    def growing(numbers):
        return answer(numbers, 0.01 if numbers[0] < 400 else 1)

    def leaving(numbers):
        return growing(numbers) if numbers[0] < 400 else SELLERS["gone"](numbers)

    job = Job(tmp_path, ["growing", "leaving"], 800, "none", growing=growing, leaving=leaving)
    assert (job.run(), job.program.avoid) == (list(range(800)), set())


def test_a_call_that_fails_at_one_seller_gets_a_second_and_no_third(tmp_path):
    kinds = {"small": fail(Failure.CALL)}
    assert Job(tmp_path, ["small", "honest"], 20, "none", **kinds).run() == list(range(20))
    job = Job(tmp_path, ["small1", "small2", "small3"], 1, "none", **kinds)
    assert (job.run()[0].code, job.ran.total()) == ("run-failed", 2)


def test_a_check_waits_for_its_seller_as_long_as_a_call_may_run(tmp_path):
    job = Job(tmp_path, ["slow1", "slow2"], 1, "all", slow=lambda numbers: answer(numbers, 20))
    assert (job.run(), [head.patience_ms for head in job.heads]) == ([0], [2_000, 200_000])


def test_a_pack_that_cannot_be_sent_leaves_its_calls_to_tasks(tmp_path, monkeypatch):
    monkeypatch.setattr(Offer, "supply", lambda *_: open(tmp_path / "absent"))  # noqa: SIM115
    job = Job(tmp_path, ["honest"], 2)
    assert (job.run(), job.queue.list_waiting(), job.direct.is_busy) == (
        [None] * 2,
        job.calls,
        False,
    )


def test_a_call_that_overruns_gets_more_time_and_a_long_one_is_left_to_tasks(tmp_path):
    def slow(numbers):
        if numbers == [0]:
            return answer(numbers)
        seconds = job.heads[-1].allowance_ms / 1_000
        return fail(Failure.ALLOWANCE)(numbers)._replace(billed_s=seconds, allowance_s=seconds)

    job = Job(tmp_path, ["slow"], 2, "none", slow=slow)
    assert job.run() == [0, None]
    assert [head.allowance_ms for head in job.heads] == [600_000, 30_000, 300_000]
    assert (job.direct.list_serving(job.program), job.queue.list_waiting()) == ([], job.calls[1:])
    assert job.direct.take_over(job.program)


def test_a_call_whose_sellers_all_leave_fails_after_four_runs(tmp_path):
    job = Job(tmp_path, [f"gone{number}" for number in range(9)], 1)
    assert "the connection was lost" in str(job.run()[0])
    assert job.ran.total() == 4


def test_a_sellers_reason_stays_text_and_an_unfit_one_leaves_the_calls_to_tasks(tmp_path):
    [error] = Job(tmp_path, ["crashing"], 1, crashing=fail(Failure.CALL)).run()
    assert (type(error), error.detail) == (TaskFailed, "worker crashing: no?")
    job = Job(tmp_path, ["unfit"], 3)
    assert (job.run(), job.direct.list_serving(job.program)) == ([None] * 3, [])
