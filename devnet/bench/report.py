"""The report of every benchmark: figures with units, repetitions and the machine's state."""

import os
import platform
from collections.abc import Mapping, Sequence
from statistics import median

import msgspec

from node.commands.common import render_pairs, render_table

Setting = int | float | str


class Figure(msgspec.Struct, frozen=True, kw_only=True):
    """One measured number: the median of its repetitions."""

    name: str
    unit: str
    value: float
    repetitions: tuple[float, ...]
    """The value of each repetition, in the order of measurement. A ratio has only one."""


class BenchMachine(msgspec.Struct, frozen=True, kw_only=True):
    """The machine of the measurement. Load is the mean number of runnable processes over 1, 5, 15
    min."""

    cpus: int
    python: str
    system: str
    load_before: tuple[float, float, float]
    load_after: tuple[float, float, float]


class BenchReport(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one benchmark."""

    bench: str
    settings: dict[str, Setting]
    machine: BenchMachine
    figures: tuple[Figure, ...]

    def get(self, name: str) -> float:
        """The value of the figure called `name`. Raises KeyError."""
        for figure in self.figures:
            if figure.name == name:
                return figure.value
        raise KeyError(name)


class FigureRecorder:
    """Collects the figures of one benchmark; make it before the first measurement."""

    def __init__(self, bench: str, settings: Mapping[str, Setting]) -> None:
        self._bench = bench
        self._settings = dict(settings)
        self._load_before = os.getloadavg()
        self._figures: list[Figure] = []

    def add(self, name: str, unit: str, repetitions: Sequence[float]) -> float:
        """Record a figure; returns its median."""
        value = median(repetitions)
        rounded = tuple(_round(number) for number in repetitions)
        self._figures.append(Figure(name=name, unit=unit, value=_round(value), repetitions=rounded))
        return value

    def finish(self) -> BenchReport:
        machine = BenchMachine(
            cpus=len(os.sched_getaffinity(0)),
            python=platform.python_version(),
            system=f"{platform.system()} {platform.machine()}",
            load_before=self._load_before,
            load_after=os.getloadavg(),
        )
        return BenchReport(
            bench=self._bench,
            settings=self._settings,
            machine=machine,
            figures=tuple(self._figures),
        )


def render(report: BenchReport) -> list[str]:
    """A report for people: the figures with their spread, then the machine."""
    rows = [
        (
            figure.name,
            f"{figure.value:g}",
            figure.unit,
            f"{min(figure.repetitions):g}",
            f"{max(figure.repetitions):g}",
            len(figure.repetitions),
        )
        for figure in report.figures
    ]
    pairs = [*report.settings.items(), *describe_machine(report.machine)]
    table = render_table(("figure", "median", "unit", "min", "max", "repetitions"), rows)
    return [*table, "", *render_pairs(pairs)]


def describe_machine(machine: BenchMachine) -> list[tuple[str, str]]:
    """The machine and its load as labelled pairs, for `render_pairs`."""
    return [
        ("machine", f"{machine.cpus} cpus, {machine.system}, Python {machine.python}"),
        ("load", f"{_join(machine.load_before)} before, {_join(machine.load_after)} after"),
    ]


def _join(load: Sequence[float]) -> str:
    return " ".join(f"{number:.2f}" for number in load)


def _round(value: float) -> float:
    """Round to four significant digits: no measurement here is more precise."""
    return float(f"{value:.4g}")
