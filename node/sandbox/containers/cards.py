"""Finds this machine's GPUs, and tries each inside a container."""

import subprocess
import sys
from collections.abc import Collection
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

import msgspec
import trio

from node.machine.gpus import list_gpus
from node.sandbox.containers.fitness import try_command
from node.sandbox.containers.gpu_trial import FULL_EXIT_CODE
from node.sandbox.containers.spec import Mount

_SURVEY_SECONDS_MAX = 60.0
_PREFIX = Path(sys.base_prefix).resolve()
_PYTHON = _PREFIX / "bin" / f"python3.{sys.version_info.minor}"


class CardState(Enum):
    READY = auto()
    FULL = auto()
    """Other programs hold its memory. It may be granted, but commands wait for it."""
    BROKEN = auto()


class GpuCard(NamedTuple):
    """`name` is the one that CUDA_VISIBLE_DEVICES takes here. `obstacle` explains a bad state."""

    name: str
    uuid: str
    state: CardState
    obstacle: str = ""
    free_bytes: int | None = None


class GpuCards(NamedTuple):
    """`cuda` is the newest version of CUDA that the driver runs, as major and minor number."""

    cards: tuple[GpuCard, ...] = ()
    cuda: tuple[int, int] | None = None


class _Survey(msgspec.Struct):
    cuda: int
    uuids: list[str]


async def examine_cards(scratch: Path, in_use: Collection[GpuCard] = ()) -> GpuCards:
    """Cards `in_use` keep their state, since a trial would compete with the run that has them."""
    survey = await _run_survey()
    names = list_gpus()  # only now, since the survey may have created the device files
    if isinstance(survey, str):
        kept = {card.name: card for card in in_use}
        return GpuCards(
            tuple(kept.get(x) or GpuCard(x, "", CardState.BROKEN, survey) for x in names)
        )
    kept = {card.uuid: card for card in in_use}
    uuids = dict(zip(names, survey.uuids, strict=False))
    cards = []
    for name in names:
        if name.startswith("MIG-"):
            cards.append(GpuCard(name, "", CardState.BROKEN, "it is only a part of a card"))
        elif (uuid := uuids.get(name)) is None:
            cards.append(GpuCard(name, "", CardState.BROKEN, "CUDA does not list it"))
        elif uuid in kept:
            cards.append(kept[uuid]._replace(name=name))
        else:
            cards.append(await _try_card(scratch, name, uuid))
    return GpuCards(tuple(cards), (survey.cuda // 1_000, survey.cuda % 1_000 // 10))


async def _run_survey() -> _Survey | str:
    """The driver's answer, or why there is none."""
    with trio.move_on_after(_SURVEY_SECONDS_MAX):
        try:
            done = await trio.run_process(
                _plan_script("gpu_survey.py"), capture_stdout=True, capture_stderr=True
            )
            return msgspec.json.decode(done.stdout, type=_Survey)
        except subprocess.CalledProcessError as error:
            last_line: str = error.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            return last_line or f"the driver has crashed its caller, with {error.returncode}"
        except (OSError, msgspec.DecodeError) as error:
            return f"the driver cannot be asked: {error}"
    return "the driver does not answer"


async def _try_card(scratch: Path, name: str, uuid: str) -> GpuCard:
    command, mounts = _plan_trial()
    trial = await try_command(scratch, command, mounts, [uuid])
    if trial.exit_code == FULL_EXIT_CODE:
        return GpuCard(name, uuid, CardState.FULL, "other programs hold its memory", 0)
    if trial.failure:
        return GpuCard(name, uuid, CardState.BROKEN, trial.failure)
    free_bytes = int(trial.last_line) if trial.last_line.isdecimal() else None
    return GpuCard(name, uuid, CardState.READY, free_bytes=free_bytes)


def _plan_trial() -> tuple[list[str], list[Mount]]:
    return _plan_script("gpu_trial.py"), [Mount(_PREFIX, str(_PREFIX))]


def _plan_script(name: str) -> list[str]:
    return [str(_PYTHON), "-IS", "-c", Path(__file__).with_name(name).read_text()]
