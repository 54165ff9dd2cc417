"""The seller for which packages are chosen. Each `econode exec` loads this, so it is small."""

from typing import NamedTuple

from econode.machine.platforms import GLIBC_MIN, MACHINE, Glibc


class TargetPlatform(NamedTuple):
    """A seller's Linux. The defaults fit every seller with this machine's processor."""

    machine: str = MACHINE
    stated_glibc: Glibc | None = None
    has_gpu: bool = False
    """Whether this buyer may use a GPU there."""
    channels: tuple[str, ...] = ()
    """The conda channels that the seller allows besides conda-forge."""
    lacking: tuple[str, ...] = ()
    """The buyer's packages that the seller's indexes lack."""
    cuda: tuple[int, int] | None = None
    """The newest version of CUDA that its driver runs."""
    linux: tuple[int, int] | None = None
    microarchitecture: str = ""
    has_own_system: bool = False
    """Whether the command runs there in a copy of this machine's system."""

    @property
    def glibc(self) -> Glibc:
        return self.stated_glibc or GLIBC_MIN
