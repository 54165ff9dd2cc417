"""A script that installs a conda environment into its working folder, inside a container.

Its argument is a folder with `archives`, and with pip's `site` and `bin`. It leaves the variables
of the activated environment in the file VARIABLES_NAME.
"""

import asyncio
import json
import os
import shutil
import struct
import subprocess
import sys
from contextlib import suppress
from importlib.metadata import PathDistribution
from pathlib import Path

VARIABLES_NAME = ".activation.json"
LIBRARY = "/run/installer"
_ACTIVATE = 'for x in "$PWD"/etc/conda/activate.d/*.sh; do [ -f "$x" ] && . "$x"; done >&2; env -0'


async def _install_archives(prefix: Path, inputs: Path) -> None:
    sys.path.append(LIBRARY)
    from rattler import PackageRecord, RepoDataRecord, install

    records = [
        await RepoDataRecord.from_package_archive(archive) for archive in inputs.glob("archives/*")
    ]
    cache = Path.home() / "packages"
    await install(records, prefix, cache, execute_link_scripts=False, show_progress=False)
    for record in PackageRecord.sort_topologically(list(records)):
        name = record.name.normalized
        script = prefix / "bin" / f".{name}-post-link.sh"
        if script.exists():
            variables = {
                "PREFIX": str(prefix),
                "PKG_NAME": name,
                "PKG_VERSION": str(record.version),
            }
            variables["PKG_BUILDNUM"] = str(record.build_number)
            if subprocess.run(
                ["bash", script], env=_read_activated_variables(prefix) | variables
            ).returncode:
                sys.exit(f"the install script of {name} failed; it has no network here")


def _uninstall(info: Path) -> None:
    for file in PathDistribution(info).files or ():
        (info.parent / file).unlink(missing_ok=True)
    if info.is_dir():
        shutil.rmtree(info)
    info.unlink(missing_ok=True)


def _add_wheels(prefix: Path, inputs: Path) -> None:
    """Copy pip's packages over conda's, as pip did at the buyer's."""
    for site in {path.resolve() for path in prefix.glob("lib/python3*/site-packages")}:
        replaced = {path.name.partition("-")[0].lower() for path in inputs.glob("site/*.dist-info")}
        for info in list(site.glob("*-info")):
            if info.name.partition("-")[0].lower() in replaced:
                _uninstall(info)
        shutil.copytree(inputs / "site", site, dirs_exist_ok=True)
    for source in (inputs / "bin", inputs / "site/share", inputs / "site/etc"):
        if source.is_dir():
            shutil.copytree(source, prefix / source.name, dirs_exist_ok=True)


def _remove_stale_bytecode(prefix: Path) -> None:
    """Remove the bytecode that Python would reject, since only missing files are added later."""
    for path in prefix.glob("lib/**/__pycache__/*.pyc"):
        with suppress(OSError, struct.error), path.open("rb") as file:
            source = path.parent.with_name(f"{path.name.partition('.')[0]}.py").stat()
            has_hash, modified_s, size = struct.unpack("<4x3I", file.read(16))
            if not has_hash and (modified_s, size) != (int(source.st_mtime), source.st_size):
                path.unlink()


def _read_activated_variables(prefix: Path) -> dict[str, str]:
    variables = dict(os.environ)
    variables["PATH"] = f"{prefix}/bin:{variables['PATH']}"
    variables |= {"CONDA_PREFIX": str(prefix), "CONDA_DEFAULT_ENV": prefix.name}
    for path in sorted(prefix.glob("etc/conda/env_vars.d/*.json")):
        variables |= json.loads(path.read_bytes())
    output = subprocess.check_output(["bash", "-c", _ACTIVATE], env=variables, text=True)
    return dict(assignment.split("=", 1) for assignment in output.split("\0") if assignment)


def _install(prefix: Path, inputs: Path) -> None:
    asyncio.run(_install_archives(prefix, inputs))
    _add_wheels(prefix, inputs)
    _remove_stale_bytecode(prefix)
    changed = _read_activated_variables(prefix).items() - os.environ.items()
    activation = {
        name: value for name, value in changed if name not in ("_", "SHLVL", "PWD", "OLDPWD")
    }
    (prefix / VARIABLES_NAME).write_text(json.dumps(activation))


if __name__ == "__main__":
    _install(Path.cwd(), Path(sys.argv[1]))
    os._exit(0)  # the installer's threads can crash an interpreter that shuts down
