"""Translates between an attended sweep's record and the turns of the command that attends it.

A turn may be repeated or lost. So the command names each input with the id of its run, and the
node lists every duty again until it is done.
"""

from econode.exec.formats.messages import Outcome
from econode.schemas.sweeps import PlaceDuties, SweepDuties, SweepRun, SweepTurn
from node.calls.market import replace_unprintable
from node.exec.buyer.supervisor import SweepSupervisor
from node.problem import Problem
from node.schemas.peer_ids import read_peer_id
from protocols.exec.sweeps import HOME, Array, SweepRecord


def make_record(job: bytes, turn: SweepTurn) -> SweepRecord:
    home_only = min(turn.home_only, turn.count)
    return SweepRecord(
        job,
        turn.folder,
        turn.count,
        turn.cores,
        batch_size=1,
        arrays=[],
        pinned=set(),
        may_repeat=True,
        is_attended=True,
        home_only=home_only,
        next_input=home_only,
    )


def apply(supervisor: SweepSupervisor, turn: SweepTurn) -> set[Array]:
    """Enter a turn's news into the record, and return the changed arrays. Raises Problem."""
    sweep = supervisor.sweep
    if not sweep.is_attended:
        raise Problem("invalid-request", "expected an attended sweep, got a detached one")
    new = turn.places[len(sweep.arrays) :]
    sellers = [HOME if x.seller is None else read_peer_id(x.seller, "seller") for x in new]
    sweep.is_expecting = turn.is_expecting
    changed = set()
    for place, seller in zip(new, sellers, strict=True):
        is_direct = place.sale is None or seller == HOME
        sweep.arrays.append(Array(seller, place.sale or b"", (), is_direct=is_direct))
        changed.add(sweep.arrays[-1])
    for place, array in zip(turn.places, sweep.arrays, strict=False):
        array.slots = place.slots
        if array.is_direct:
            view = supervisor.views[array]
            view.is_reachable = view.has_files = True

        def is_current(run: SweepRun, array: Array = array) -> bool:
            return run.index in array.inputs and run.id == sweep.compute_run_id(run.index)

        for run in filter(is_current, place.sent):
            if [run.index] in array.unsent:
                sweep.note_sent(array, [run.index])
        outcomes = {
            result.run.index: Outcome(
                result.exit_code,
                result.failure,
                has_met_limit=result.has_met_limit,
                has_begun=result.has_begun,
                run_ms=result.run_ms,
                memory_bytes=result.memory_bytes,
            )
            for result in place.results
            if is_current(result.run)
        }
        sweep.note_outcomes(array, outcomes)
        if place.sent or place.results:
            changed.add(array)
    return changed


def list_duties(supervisor: SweepSupervisor) -> SweepDuties:
    sweep = supervisor.sweep
    placement = supervisor.look()

    def name_runs(inputs: list[int]) -> tuple[SweepRun, ...]:
        return tuple(SweepRun(index, sweep.compute_run_id(index)) for index in inputs)

    places = tuple(
        PlaceDuties(
            to_start=name_runs([index for batch in array.unsent for index in batch]),
            to_fetch=name_runs(array.undelivered),
            is_open=array.takes_more,
            is_idle=placement.is_idle(array),
            is_suspect=array.is_suspect,
            waits=replace_unprintable(placement.explain_standstill(array) or ""),
            remark=replace_unprintable(array.remark),
        )
        for array in sweep.arrays
    )
    return SweepDuties(places, placement.is_finished())
