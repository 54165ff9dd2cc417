"""No option of any command drops one of two values."""

from importlib import metadata
from typing import Annotated

import pytest
import typer

from node import cli
from node.commands import tree
from tests.cli.test_empty_values import list_commands

plugin = typer.Typer()


@plugin.command()
def greet(name: str = "", loud: Annotated[int, typer.Option("-v", count=True)] = 0) -> None:
    typer.echo(f"{name} {loud}")


def list_options():
    for path, command in list_commands(typer.main.get_command(cli.app)):
        for parameter in command.params:
            if parameter.param_type_name == "option":
                yield " ".join(path), command, parameter


def parse(command, words):
    return command.make_parser(command.context_class(command)).parse_args(words)[0]


def test_every_option_keeps_or_refuses_a_second_value():
    paths = set()
    for path, command, option in list_options():
        paths.add(path.partition(" ")[0])
        if option.is_flag:
            first, second = option.opts[:1], option.secondary_opts[:1]
        else:
            first = [option.opts[0], *["1"] * option.nargs]
            second = [option.opts[-1], *["2"] * option.nargs]
        assert option.name in parse(command, first + first), path
        if option.multiple:
            assert len(parse(command, first + second)[option.name]) == 2, path
        elif second:
            with pytest.raises(typer.BadParameter, match="expected one") as caught:
                parse(command, first + second)
            assert caught.value.param is option, path
    assert {"", "exec", "job", "devnet", "bench"} <= paths


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("exec --cores 2 --cores=4 -- true", "'--cores': expected one value, got '2' and '4'"),
        ("status --home a --home b", "got 'a' and 'b': give the option once"),
    ],
)
def test_the_error_names_the_option_and_both_values(words, message, capsys):
    assert cli.run(words.split()) == cli.USAGE
    assert message in " ".join(capsys.readouterr().err.split())


def test_the_options_of_a_job_are_its_own():
    command = typer.main.get_command(cli.app).get_command(None, "exec")
    values = parse(command, ["--cores", "2", "--", "x", "--cores", "4"])
    assert (values["cores"], values["command"]) == ("2", ("x", "--cores", "4"))


def test_a_plugin_of_plain_typer_is_checked_too():
    command = tree._load_plugin(metadata.EntryPoint("greet", f"{__name__}:plugin", ""))
    assert parse(command, ["-v", "-v"])["loud"] == 2
    with pytest.raises(typer.BadParameter, match="'a' and 'b'"):
        parse(command, ["--name", "a", "--name", "b"])
