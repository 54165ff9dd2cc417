"""Captures the buyer's environment. Each `econode exec` loads this, so it imports little."""

import json
from collections.abc import Callable, Mapping

from econode.errors import Error
from econode.project.environment_secrets import Secrets, is_secret_variable
from node.environments.choosing import choose
from node.environments.memo import Watch, get_or_compute
from node.problem import Problem

_RELEVANT = ("PATH", "HOME", "PYTHON", "PYENV_", "ASDF_", "UV_", "PIP_")
"""The beginnings of the names of the variables that can change a description."""


def capture(
    folder: str,
    variables: Mapping[str, str],
    program: str,
    warn: Callable[[str], None],
    root: str = "",
) -> bytes:
    """Describe the environment that `program` has in `folder`; empty if there is nothing to bring.

    `program` is the command's first word as typed. `root` is the folder that is sent, if that lies
    above `folder`. Raises Problem.
    """
    root = root or folder
    choice = choose(folder, variables, program, root)
    if choice is None:
        return b""

    def compute(watch: Watch) -> list[str]:
        from node.environments.describing import describe

        return describe(choice, folder, root, variables, watch)

    relevant = sorted(
        (name, value) for name, value in variables.items() if name.startswith(_RELEVANT)
    )
    try:
        description, *warnings = get_or_compute((choice, folder, root, relevant), compute)
    except Error as error:
        if not choice.is_optional:
            raise Problem(error.type, error.detail, remedy=error.remedy) from None
        warn(f"your Python stays behind: {error.detail}")
        return b""
    for warning in warnings:
        warn(warning)
    return _drop_secrets(description, Secrets(variables), root, warn).encode()


def _drop_secrets(
    description: str, secrets: Secrets, root: str, warn: Callable[[str], None]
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
    warn(f"variables that may hold a secret travel only by --env NAME: {', '.join(names)}")
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":"))
