"""Keeps what a node promises for `python`, `wasm` and `native` equal to what it runs."""

from node.native import promise as native
from node.scripts import python, wasm

_CURRENT = {
    python.TARGET: (python.NAME, python.VERSION, python.SPECIFICATION),
    wasm.TARGET: (wasm.NAME, wasm.VERSION, wasm.SPECIFICATION),
    native.TARGET: (native.NAME, native.VERSION, native.SPECIFICATION),
}
_FORMS = {native.NAME: "a list of files"}


def renew_promise(target: object, version: str, specification: str) -> tuple[str, str]:
    """The version and the specification under which a capability of config.toml is offered.

    That file keeps the words of the release that wrote it. Under their id this release's sandbox
    would be compared with that release's, and one of two honest agents would lose its bond. So they
    are replaced, and an owner's own words are added to.
    """
    if not isinstance(target, str) or target not in _CURRENT:
        return version, specification
    name, current_version, current = _CURRENT[target]
    if specification.startswith(f"{name} {version}. Input: {_FORMS.get(name, 'JSON')}"):
        return current_version, current
    return version, f"{specification}\n{current}"
