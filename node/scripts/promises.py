"""Keeps the versions and specifications of the built-in task types current after an upgrade.

The types are `python` and `wasm` (scripts in WebAssembly) and `native` (functions in a sandbox). A
type's promise is its version and the text of its specification, which `config.toml` repeats.
"""

from node.native import promise as native
from node.scripts import python, wasm

_CURRENT = {
    python.TARGET: (python.NAME, python.VERSION, python.SPECIFICATION),
    wasm.TARGET: (wasm.NAME, wasm.VERSION, wasm.SPECIFICATION),
    native.TARGET: (native.NAME, native.VERSION, native.SPECIFICATION),
}
_INPUT_FORMS = {native.NAME: "a list of files"}


def upgrade_specification(target: object, version: str, specification: str) -> tuple[str, str]:
    """Return the version and the specification under which a capability of config.toml is offered.

    config.toml holds the texts of the release that wrote it, and those texts determine the
    capability's id. If this release kept the old id, checkers would compare its results with the
    old release's, and one of two honest nodes would lose its bond (its deposit). So an older
    release's standard texts are replaced with the current ones. A specification that the owner
    wrote is kept, and gets the current one appended.
    """
    if not isinstance(target, str) or target not in _CURRENT:
        return version, specification
    name, current_version, current = _CURRENT[target]
    standard_opening = f"{name} {version}. Input: {_INPUT_FORMS.get(name, 'JSON')}"
    if specification.startswith(standard_opening):
        return current_version, current
    return version, f"{specification}\n{current}"
