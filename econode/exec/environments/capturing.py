"""Captures the buyer's environment. Each `econode exec` loads this, so it imports little."""

import glob
import json
from collections.abc import Callable, Mapping, Sequence

from econode.errors import Error
from econode.exec.environments.captured import Captured, CarriedPackage
from econode.exec.environments.choosing import choose
from econode.exec.environments.memo import Watch, get_or_compute
from econode.problem import Problem
from econode.project.environment_secrets import Secrets, is_secret_variable
from econode.project.target import TargetPlatform
from econode.text.wording import Text, flag

_RELEVANT = ("PATH", "HOME", "PYTHON", "PYENV_", "ASDF_", "UV_", "PIP_", "CONDA_CHANNEL")
"""The beginnings of the names of the variables that can change a description."""


def capture(
    folder: str,
    variables: Mapping[str, str],
    program: str,
    warn: Callable[[Text], None],
    sent_folders: Sequence[str] = (),
    target: TargetPlatform | None = None,
    arguments: Sequence[str] = (),
) -> Captured:
    """Describe the environment that `program` has in `folder`, for the seller `target`.

    `program` and `arguments` are the command as typed. `sent_folders` begin with the project's
    root. The defaults are `folder`, and this machine's processor. Raises Problem.
    """
    sent_folders = sent_folders or [folder]
    root = sent_folders[0]
    choice = choose(folder, variables, program, root, arguments)
    if choice is None:
        return Captured(b"", {})
    if not choice.python and not glob.glob("conda-meta/*.json", root_dir=choice.conda):
        return Captured(b"", {})  # an empty conda environment has nothing to rebuild

    def compute(watch: Watch) -> list[str]:
        from econode.exec.environments.describing import describe

        return describe(choice, folder, sent_folders, variables, target or TargetPlatform(), watch)

    relevant = sorted(
        (name, value) for name, value in variables.items() if name.startswith(_RELEVANT)
    )
    try:
        key = (choice, folder, sent_folders, target, relevant)
        description, carried, *warnings = get_or_compute(key, compute)
    except Error as error:
        if not choice.is_optional:
            raise Problem(error.type, error.detail, remedy=error.remedy) from None
        warn(f"your Python stays behind: {error.detail}")
        return Captured(b"", {})
    for warning in warnings:
        warn(warning)
    packages = {name: CarriedPackage(*fields) for name, fields in json.loads(carried).items()}
    return Captured(_drop_secrets(description, Secrets(variables), root, warn).encode(), packages)


def _drop_secrets(
    description: str, secrets: Secrets, root: str, warn: Callable[[Text], None]
) -> str:
    """Remove a description's secret variables. This is not cached, since `secrets` can change."""
    fields = json.loads(description)
    # The project's path may look random, and the seller learns it anyway.
    names = [
        name
        for name, value in fields.get("variables", {}).items()
        if is_secret_variable(name, value.replace(root, ""), secrets)
    ]
    if not names:
        return description
    for name in names:
        del fields["variables"][name]
    rule = "variables that may hold a secret travel only by " + flag("--env", "NAME")
    warn(rule + f": {', '.join(names)}")
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":"))
