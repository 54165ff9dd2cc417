"""Reads a project's settings for `econode exec`, from `econode.toml` or `[tool.econode]`."""

import os
from pathlib import Path
from typing import Annotated, Any

import msgspec

from econode.plain_text import decode, to_utf8
from econode.problem import Problem

_Path = Annotated[str, msgspec.Meta(pattern=r"^[^\x00]+$")]
_REMEDY = (
    'these can be set: root = ".", include = ["../data"], outputs = ["out"], cores = 4,'
    ' memory = "8GiB", replace-data = false'
)


class ProjectSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """Paths are relative to the settings' file. They may be a stranger's: see `consent`."""

    root: _Path | None = None
    include: tuple[_Path, ...] = ()
    outputs: tuple[_Path, ...] = ()
    cores: Annotated[int, msgspec.Meta(ge=1, le=512)] | None = None
    memory: str | None = None
    replace_data: bool = True


def find_settings(working_folder: Path) -> tuple[Path, ProjectSettings]:
    """The nearest file with settings, up to the repository's top, and its content.

    Raises Problem.
    """
    for folder in (working_folder, *working_folder.parents):
        if folder != working_folder and folder.stat().st_mode & 0o1000:
            break  # any user can put a file into a folder such as /tmp
        for path in (folder / "econode.toml", folder / "pyproject.toml"):
            try:
                if (table := _read_table(path)) is not None:
                    return path, msgspec.convert(table, ProjectSettings)
            except (OSError, ValueError, msgspec.ValidationError) as error:
                raise Problem("invalid-file", str(error), where=str(path), remedy=_REMEDY) from None
        if os.path.exists(folder / ".git"):
            break
    return working_folder / "econode.toml", ProjectSettings()


def _read_table(path: Path) -> Any:
    if not os.path.isfile(path):
        return None
    content = to_utf8(path.read_bytes())
    is_own_file = path.name == "econode.toml"
    if not is_own_file and b"econode" not in content:
        return None
    import tomllib  # slow to import

    document = tomllib.loads(decode(content))
    if isinstance(tools := document.get("tool"), dict) and "econode" in tools:
        return tools["econode"]
    return document if is_own_file else None
