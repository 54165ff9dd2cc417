"""After a check has found a difference, no unchecked result counts."""

from concurrent.futures import wait

import pytest

from econode import values
from econode.errors import NotReproducible
from econode.functions.calls import FunctionCall, FunctionOutcome, PickledFunction
from econode.functions.scheduling.actions import Recall
from econode.functions.scheduling.events import Reserved, SellerBanned
from econode.functions.scheduling.model import BY_BUYER, ItemStage
from econode.runtime.function_call import RETURNED
from tests.functions.executor.parts import make_endings, send
from tests.functions.executor.test_faults import CODE

pytestmark = pytest.mark.filterwarnings("ignore:worker bob gave a wrong result")


class RecallingJob:
    def __init__(self, folder):
        self.endings = make_endings(folder)
        self.dispatcher = self.endings.dispatcher
        self.program = PickledFunction(CODE, CODE, frozenset(), runs_here=True)

    def end(self, call, value, seller="", checks=BY_BUYER):
        self.dispatcher.tell(Reserved(call))
        body = values.encode((RETURNED, value))
        self.endings.end(
            call, FunctionOutcome(body, (), checks, "", seller) if seller else FunctionOutcome(body)
        )

    def deliver(self, value, *source, program=None):
        self.end(
            call := send(FunctionCall(program or self.program, b"", {}), self.endings),
            value,
            *source,
        )
        return call.future

    def run_waiting(self, value):
        for call in (calls := self.dispatcher.list_calls(ItemStage.WAITING)):
            assert call.stays_home
            self.end(call, value)
        return len(calls)


@pytest.fixture
def job(tmp_path):
    return RecallingJob(tmp_path)


def test_unread_results_of_an_outvoted_seller_are_computed_again(job):
    futures = [job.deliver("wrong", "bob"), job.deliver("cy's", "cy")]
    futures.append(job.deliver("checked", "bob", "all_within_tolerance"))
    wait(futures)
    job.dispatcher.tell(SellerBanned("bob"))
    futures.append(job.deliver("on its way", "bob"))
    with pytest.raises(TimeoutError):
        futures[0].result(0)
    assert job.run_waiting("right") == 2
    assert [future.result(0) for future in futures] == ["right", "cy's", "checked", "right"]
    assert (futures[0].checks, job.endings.checks["own"], job.endings.checks.total()) == (
        "own",
        2,
        4,
    )
    job.endings.recalls.raise_unreported()


def test_a_result_that_was_read_fails_its_functions_calls_until_the_program_knows(job):
    other = PickledFunction(CODE, CODE, frozenset(), runs_here=True)
    assert job.deliver("wrong", "bob").result(0) == "wrong"
    job.dispatcher.take_back(Recall(job.program, None, "it differs"))
    assert job.deliver(1, "bob", program=other).result(0) == 1
    with pytest.raises(NotReproducible, match=r"it differs; 1 of .* were used before"):
        job.deliver(2).result(0)
    assert job.deliver(3).result(0) == 3
    job.endings.recalls.raise_unreported()


def test_the_shutdown_raises_an_error_that_the_program_has_not_read(job):
    job.deliver("wrong", "bob").result(0)
    job.dispatcher.tell(SellerBanned("bob"))
    wait([job.deliver(2)])
    with pytest.raises(NotReproducible, match="wrong result"):
        job.endings.recalls.raise_unreported()


def test_an_unread_result_becomes_an_error_once_no_call_can_run(job):
    future = job.deliver("wrong", "bob")
    job.dispatcher.close()
    job.dispatcher.tell(SellerBanned("bob"))
    assert isinstance(future.exception(0), NotReproducible)
