"""The command `econode completion`, which writes a tab completion script for bash, zsh or fish.

The script lists all commands and options, so pressing Tab starts no program.
"""

import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from node.commands.common import JsonOption, hint, show
from node.commands.copying import get_root
from node.problem import Problem
from node.text.shell import quote


@dataclass(frozen=True, slots=True)
class _Shell:
    """The templates of one shell's completion script.

    `words` is filled in once for each command, with its `path` and the words that may follow it,
    and the results go into `script`. An option's value is completed as a file name.
    """

    script: str
    words: str
    install_path: str
    """Where the script is installed, relative to XDG_DATA_HOME."""
    start: str
    """The hint on how to load the script; `{file}` stands for its path."""


_SHELLS = {
    "bash": _Shell(
        script="""\
# Written by `econode completion`; write it anew after an upgrade.
declare -gA _econode_words=(
{words}
)
_econode() {{
    local number current=${{COMP_WORDS[COMP_CWORD]}} path=econode
    for ((number = 1; number < COMP_CWORD; number++)); do
        [[ ${{_econode_words["$path ${{COMP_WORDS[number]}}"]+known}} ]] &&
            path+=" ${{COMP_WORDS[number]}}"
    done
    COMPREPLY=()
    [[ ${{COMP_WORDS[COMP_CWORD - 1]}} == -* ]] && [[ $current != -* ]] && return
    mapfile -t COMPREPLY < <(compgen -W "${{_econode_words[$path]}}" -- "$current")
}}
complete -o bashdefault -o default -F _econode econode
""",
        words="    [{path}]={words}",
        install_path="bash-completion/completions/econode",
        start="completion works in new shells; for this one, run: source {file}",
    ),
    "zsh": _Shell(
        script="""\
# Written by `econode completion`; write it anew after an upgrade.
typeset -gA _econode_words=(
{words}
)
_econode() {{
    local word verb=econode
    for word in ${{words[2,CURRENT-1]}}; do
        (( ${{+_econode_words[$verb $word]}} )) && verb+=" $word"
    done
    [[ ${{words[CURRENT-1]}} != -* || ${{words[CURRENT]}} == -* ]] &&
        compadd -- ${{=_econode_words[$verb]}} || _files
}}
compdef _econode econode
""",
        words="    {path} {words}",
        install_path="zsh/site-functions/econode.zsh",
        start="zsh loads it with this in ~/.zshrc: autoload -Uz compinit; compinit; source {file}",
    ),
    "fish": _Shell(
        script="""\
# Written by `econode completion`; write it anew after an upgrade.
function __econode_words
    switch "$argv"
{words}
        case '*'
            return 1
    end
end
function __econode_complete
    set -l typed (commandline -opc)
    set -l verb econode
    for word in $typed[2..]
        __econode_words $verb $word >/dev/null; and set -a verb $word
    end
    string match -q -- '-*' $typed[-1]; and not string match -q -- '-*' (commandline -ct)
    or __econode_words $verb
end
complete -c econode -f -a '(__econode_complete)'
""",
        words="        case {path}\n            string split -- ' ' {words}",
        install_path="fish/vendor_completions.d/econode.fish",
        start="completion works in new shells; for this one, run: source {file}",
    ),
}


def completion(
    install: Annotated[
        bool, typer.Option("--install", help="Install the script so that new shells load it.")
    ] = False,
    shell: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="bash, zsh or fish. [your shell]"),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Set up tab completion for your shell.

    Prints the script for bash, zsh or fish, or installs it for this user with --install. Bash needs
    the package bash-completion to load it; without that package, `source` the script in ~/.bashrc.

    \b
    Example:
      econode completion --install
    """
    templates = _choose_shell(shell)
    words = [
        templates.words.format(path=quote(path), words=quote(" ".join(names)))
        for path, names in _list_words()
    ]
    script = templates.script.format(words="\n".join(words))
    if not install:
        show({"script": script}, json, script.splitlines)
        return
    from node.text.outputs import write_output

    data_home = os.environ.get("XDG_DATA_HOME") or "~/.local/share"
    file = Path(data_home).expanduser() / templates.install_path
    file.parent.mkdir(parents=True, exist_ok=True)
    write_output(file, script.encode())
    show({"file": str(file)}, json, lambda: [f"installed: {file}"])
    hint(templates.start.format(file=quote(file)), json)


def _choose_shell(name: str | None) -> _Shell:
    if name is None:
        return _SHELLS.get(Path(os.environ.get("SHELL", "")).name, _SHELLS["bash"])
    if name not in _SHELLS:
        raise Problem(
            "invalid-option",
            f"no completion script for the shell {name!r}",
            remedy="give bash, zsh or fish",
        )
    return _SHELLS[name]


def _list_words() -> Iterator[tuple[str, list[str]]]:
    return _walk("econode", get_root())


def _walk(path: str, command: Any) -> Iterator[tuple[str, list[str]]]:
    """Yield each command's path, with the subcommands and options that may follow it."""
    names = command.list_commands(None) if hasattr(command, "list_commands") else []
    options = [
        name
        for parameter in command.params
        for name in (*parameter.opts, *parameter.secondary_opts)
        if name.startswith("--")
    ]
    yield path, [*names, *options, "--help"]
    for name in names:
        yield from _walk(f"{path} {name}", command.get_command(None, name))
