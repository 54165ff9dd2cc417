"""The benchmark scenarios `data` and `search`: a buyer runs its Python functions on three sellers.

The sellers offer the capability `native`. The buyer uses pandas and scikit-learn through
`econode.Executor`.
"""

import importlib
import shutil
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Any

import econode
from devnet.bench.jobs import readings
from devnet.bench.jobs.batch import NAMES, SELLERS, Progress
from devnet.bench.jobs.lab import Lab, open_lab
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.work import others
from econode import values
from econode.machine.machine_size import count_cores
from econode.runtime.function_call import CAPABILITY, TOLERANCE
from node.machine.installation import describe_extra
from node.problem import Problem

DASK_RATIO_MAX = 1.3 * 1.15
"""The most time that short calls may take at full size, as a multiple of Dask's time: the goal of
1.3, times a margin for noise.
"""
_ROW_BYTES = 16


def run_data(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario `data` on a new network. Raises Problem if the network does not start."""
    with _open_lab(directory, progress, "pandas", "pyarrow") as lab:
        yield from _run_data(lab, full, progress)


def _run_data(lab: Lab, full: bool, progress: Progress) -> Iterator[ScenarioPart]:
    stations, size = (200, 500_000_000) if full else (40, 20_000_000)
    progress(f"data: writing {size // 1_000_000} MB, and running {stations} calls here alone")
    path = _write_readings(lab.folder / "readings.parquet", stations, size)
    expected, alone_s = _time(
        lambda: [readings.station_mean(path, each) for each in range(stations)]
    )

    def on_network(pool: econode.Executor) -> list[Any]:
        table = pool.share(path)
        return list(
            pool.map(adopt(lab, readings).station_mean, [table] * stations, range(stations))
        )

    progress(f"data: {stations} calls")
    yield from _run_twice(lab, "data", on_network, expected, alone_s, packages=["pandas"])
    yield from _run_short(lab, full, progress)


def adopt(lab: Lab, module: ModuleType) -> ModuleType:
    """Import a copy of `module` from outside Econode's packages, as if a user had written it.

    A function of the original module would be sent to the sellers with all of Econode.
    """
    name = f"own_{module.__name__.rpartition('.')[2]}"
    spec = spec_from_file_location(
        name, shutil.copy(str(module.__file__), lab.folder / f"{name}.py")
    )
    assert spec is not None
    assert spec.loader is not None
    sys.modules[name] = module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])
    return sys.modules[name]


def _run_short(lab: Lab, full: bool, progress: Progress) -> Iterator[ScenarioPart]:
    """Time the overhead of calls, with no call run on the buyer's machine."""
    count = others.BUSY_ITEMS if full else others.BUSY_ITEMS // 20
    for name, size in (("cold start", 1), ("warm start", 1), ("short calls", count)):
        progress(f"data, {name}: {size} calls of {others.BUSY_S} s")
        inputs = others.make_inputs(size)
        least_s = others.BUSY_S * max(1, size / count_cores())

        def on_network(pool: econode.Executor, inputs: list[bytes] = inputs) -> list[Any]:
            return list(pool.map(adopt(lab, others).busy, inputs))

        part = _run(lab, "data", name, on_network, inputs, least_s, local=0)
        if full and size > 1:
            dask_s = _time_dask(inputs)
            if part.seconds > DASK_RATIO_MAX * dask_s:
                part = part.add_fault(f"{part.seconds / dask_s:.2f} times as long as on Dask")
            yield part.retime("the same on Dask", dask_s)
        yield part


def run_search(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario `search` on a new network. Raises Problem if the network does not start."""
    with _open_lab(directory, progress, "sklearn") as lab:
        yield from _run_search(lab, full, progress)


def _run_search(lab: Lab, full: bool, progress: Progress) -> Iterator[ScenarioPart]:
    digits = importlib.import_module("sklearn.datasets").load_digits(return_X_y=True)
    steps = 8 if full else 2
    grid = {"C": [2.0**n for n in range(steps)], "gamma": [4.0**-n / 200 for n in range(steps)]}

    def search(n_jobs: int | None) -> list[Any]:
        model = importlib.import_module("sklearn.svm").SVC()
        selection = importlib.import_module("sklearn.model_selection")
        found = selection.GridSearchCV(model, grid, n_jobs=n_jobs).fit(*digits).cv_results_
        return [score for fold in range(5) for score in found[f"split{fold}_test_score"]]

    def on_network(pool: econode.Executor) -> list[Any]:
        with pool.joblib():
            return search(-1)

    progress(f"search: {5 * steps**2} fits, here alone and then on the network")
    expected, alone_s = _time(lambda: search(None))
    yield from _run_twice(lab, "search", on_network, expected, alone_s)


def run_data_and_search(
    full: bool, directory: Path | None, progress: Progress
) -> Iterator[ScenarioPart]:
    """Run the scenarios `data` and `search` on one network. Raises Problem if it does not start."""
    with _open_lab(directory, progress, "pandas", "pyarrow", "sklearn") as lab:
        yield from _run_data(lab, full, progress)
        yield from _run_search(lab, full, progress)


def require(*modules: str) -> None:
    """Raise Problem unless these modules and the extra `native` are installed."""
    if missing := [name for name in ("cloudpickle", "uv", *modules) if not find_spec(name)]:
        remedy = "run `make jobs` in a clone, or install them"
        raise Problem("bench-jobs", f"this job needs {', '.join(missing)}", remedy=remedy)


@contextmanager
def _open_lab(directory: Path | None, progress: Progress, *modules: str) -> Iterator[Lab]:
    require(*modules)
    progress("founding a network of four")

    def offer(lab: Lab) -> None:
        for name in SELLERS:
            lab.type(name, "config", "offer", CAPABILITY, "--buyers", lab.peer_ids[NAMES[0]])

    with open_lab(NAMES, directory, offer) as lab:
        lab.wait_offers(2 * len(SELLERS))  # each offers `native` under two names
        yield lab


def _run_twice(
    lab: Lab,
    job: str,
    work: Callable[[econode.Executor], list[Any]],
    expected: Sequence[Any],
    alone_s: float,
    **options: Any,
) -> Iterator[ScenarioPart]:
    """Run the work with defaults, where the buyer's machine may do most calls, and then on the
    network alone."""
    least_s = alone_s / count_cores()
    yield _run(lab, job, "defaults", work, expected, least_s, **options)
    yield _run(lab, job, "network alone", work, expected, least_s, local=0, **options)


def _run(
    lab: Lab,
    job: str,
    name: str,
    work: Callable[[econode.Executor], list[Any]],
    expected: Sequence[Any],
    least_s: float,
    **options: Any,
) -> ScenarioPart:
    """Time `work`, and check that its results equal `expected` within the default tolerance."""
    burned = lab.count_burned()
    node = lab.connect()
    began_s = time.monotonic()
    with econode.Executor(node=node, **options) as pool:
        found = work(pool)
    seconds = time.monotonic() - began_s
    cost = pool.spent
    node.close()
    pairs = (map(values.encode, pair) for pair in zip(expected, found, strict=True))
    differences = (values.find_difference(first, second, TOLERANCE) for first, second in pairs)
    wrong = [f"result {at}: {text}" for at, text in enumerate(differences) if text]
    faults = wrong[:3]
    burned = lab.count_burned() - burned
    if burned:
        faults.append(f"{burned} credits burned")
    if options.get("local") == 0 and (not cost or "own" in pool.checks):
        faults.append(f"the network did not run all calls: {pool.checks}, {cost} credits")
    return ScenarioPart(
        job=job,
        name=name,
        tasks=len(found),
        seconds=seconds,
        least_s=least_s,
        cost=cost,
        failed=len(wrong),
        burned=burned,
        faults=tuple(faults),
    )


def _write_readings(path: Path, stations: int, size_bytes: int) -> Path:
    """Random readings, with a row group for each station."""
    numpy = importlib.import_module("numpy")
    arrow = importlib.import_module("pyarrow")
    rows = size_bytes // stations // _ROW_BYTES
    random = numpy.random.default_rng(1)
    schema = arrow.schema({"station": "int32", "time": "timestamp[ns]", "celsius": "float64"})
    with importlib.import_module("pyarrow.parquet").ParquetWriter(path, schema) as writer:
        for station in range(stations):
            times = random.integers(1 << 60, size=rows).astype("datetime64[ns]")
            columns = [numpy.full(rows, station, "int32"), times, random.normal(12, 8, rows)]
            writer.write_table(arrow.table(columns, schema=schema))
    return path


def _time_dask(inputs: Sequence[bytes]) -> float:
    if not find_spec("distributed"):
        raise Problem("bench-jobs", "the full job needs Dask", remedy=describe_extra("dask"))
    with others.open_dask() as run:
        run(others.busy, others.make_inputs(16))  # starts the workers
        return _time(lambda: run(others.busy, inputs))[1]


def _time(work: Callable[[], Any]) -> tuple[Any, float]:
    began_s = time.monotonic()
    return work(), time.monotonic() - began_s
