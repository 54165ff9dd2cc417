"""The report of a benchmark scenario: each part's time against the ideal, its cost and failures."""

import msgspec

from devnet.bench.report import BenchMachine, describe_machine
from node.commands.common import render_pairs, render_table


class ScenarioPart(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of one part of a scenario.

    `least_s` is the ideal time, given the runs and the sellers, or 0 if the part has none.
    `rejected` counts bad inputs that failed with the right reason, and `failed` every other task
    without its right result. `cost` is the fall in the buyer's credits. `figures` are the
    scenario's own measures, by name. `faults` describes each requirement that was not met.
    """

    job: str
    name: str
    tasks: int
    seconds: float
    least_s: float
    cost: int
    price_max: int = 0
    rejected: int = 0
    failed: int
    burned: int
    figures: dict[str, bool | float] = {}
    faults: tuple[str, ...] = ()

    def retime(self, name: str, seconds: float) -> ScenarioPart:
        """A copy of this part that shows another system's name and time, for comparison."""
        return msgspec.structs.replace(self, name=name, seconds=seconds, cost=0, faults=())

    def add_fault(self, fault: str) -> ScenarioPart:
        return msgspec.structs.replace(self, faults=(*self.faults, fault))


class JobsReport(msgspec.Struct, frozen=True, kw_only=True):
    full: bool
    machine: BenchMachine
    parts: tuple[ScenarioPart, ...]
    skipped: tuple[str, ...] = ()
    """Each scenario that this machine cannot run, with the reason."""

    def list_faults(self) -> list[str]:
        return [f"{each.job}, {each.name}: {fault}" for each in self.parts for fault in each.faults]


def render(report: JobsReport) -> list[str]:
    head = ("job", "tasks", "seconds", "least", "ratio", "cost", "price", "bad", "failed", "burned")
    rows = [
        (
            f"{part.job} {part.name}",
            part.tasks,
            f"{part.seconds:.1f}",
            f"{part.least_s:.1f}" if part.least_s else "-",
            f"{part.seconds / part.least_s:.2f}" if part.least_s else "-",
            part.cost,
            part.price_max,
            part.rejected,
            part.failed,
            part.burned,
        )
        for part in report.parts
    ]
    notes = [_render_figures(part) for part in report.parts if part.figures]
    notes += [f"SKIPPED: {job}" for job in report.skipped]
    notes += [f"FAILED: {fault}" for fault in report.list_faults()]
    return [*render_table(head, rows), "", *render_pairs(describe_machine(report.machine)), *notes]


def _render_figures(part: ScenarioPart) -> str:
    def render_value(value: float) -> str:
        return ("yes" if value else "no") if isinstance(value, bool) else f"{value:.4g}"

    figures = (f"{name.replace('_', ' ')} {render_value(x)}" for name, x in part.figures.items())
    return f"{part.job} {part.name}: {', '.join(figures)}"
