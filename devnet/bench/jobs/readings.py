"""The function of the job `data`. Its module travels to the workers, so it imports little."""

from pathlib import Path
from typing import Any


def station_mean(table: Path, station: int) -> Any:
    import pandas

    readings = pandas.read_parquet(table, filters=[("station", "==", station)])
    return readings.groupby(readings["time"].dt.hour)["celsius"].agg(["mean", "std"])
