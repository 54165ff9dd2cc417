"""No empty or ambiguous value stands for more than a full one: in commands, routes and Python."""

import re

import pytest
import typer

import econode
from econode import work
from econode.async_node import AsyncNode
from node import cli
from node.api.server import describe_api
from node.commands.empty import may_be_empty

CONTENT = {
    *("exec command", "exec entry_point", "job shell command"),
    *("actor call words", "actor send words", "ask text"),
    *("auction deliver note", "auction open text", "cell set value"),
    *("data set value", "doc add value", "doc delete key"),
    *("doc discard value", "doc put key", "doc put value"),
    *("doc write text", "elect command", "elect value"),
    *("lock command", "memory add text", "memory search words"),
    *("once command", "proof get name", "run arguments"),
    *("run data", "serve answers", "serve specification"),
    *("task submit specification", "variable open text", "variable set value"),
}
"""All parameters that take an empty text."""


def list_commands(command, path=()):
    yield path, command
    for name in command.list_commands(None) if hasattr(command, "list_commands") else ():
        yield from list_commands(command.get_command(None, name), (*path, name))


def list_values():
    """Each parameter that takes a value, with its command."""
    for path, command in list_commands(typer.main.get_command(cli.app)):
        for parameter in command.params:
            if not getattr(parameter, "is_flag", False) and not getattr(parameter, "count", False):
                yield " ".join(path), command, parameter


def spell(command, parameter, value):
    if parameter.param_type_name == "option":
        return [parameter.opts[0], *[value] * max(1, parameter.nargs)]
    arguments = [each for each in command.params if each.param_type_name == "argument"]
    return [*["x"] * arguments.index(parameter), value]


@pytest.mark.parametrize("value", ["", " \u00a0", ", ,"])
def test_every_command_refuses_empty_values_but_for_content(value):
    taken, count = set(), 0
    for path, command, parameter in list_values():
        count += 1
        try:
            command.make_context(f"econode {path}", spell(command, parameter, value))
        except typer.TyperException as error:
            if "expected a value, got" in error.format_message() and error.param is parameter:
                continue
        assert may_be_empty(path, parameter), f"{path} {parameter.name}"
        taken.add(f"{path} {parameter.name}")
    assert count > 500
    assert taken == CONTENT


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        (["cell", "set", "leader", "me", "--lasts", ""], "'--lasts': expected a value"),
        (["poll", "open", "Tea?", "--voter", ","], "or leave it out"),
        (["actor", "list", "--owner", "@"], "expected an id or a name"),
        (["job", "show", "…"], "expected an id or a name"),
        (["actor", "deploy", "a", "--caller", "nobody", "--caller", "anyone"], "`nobody` alone"),
    ],
)
def test_the_error_names_the_cause_before_a_node_is_asked(words, cause, tmp_path, capsys):
    assert cli.run([*words, "--home", str(tmp_path)]) == cli.USAGE
    assert cause in capsys.readouterr().err


def takes_empty(schema):
    if "anyOf" in schema:
        return any(map(takes_empty, schema["anyOf"]))
    is_free = not (schema.get("minLength") or {"enum", "const"} & schema.keys())
    return schema.get("type") == "string" and is_free and re.search(schema.get("pattern", ""), "")


def test_no_query_takes_an_empty_id_or_name():
    found = {
        f"{path} {each['name']}"
        for path, methods in describe_api()["paths"].items()
        for route in methods.values()
        for each in route.get("parameters", ())
        if each["in"] == "query" and takes_empty(each["schema"])
    }
    prefixes = {f"/v1/memory/{name} key_prefix" for name in ("notes", "search", "folders")}
    assert found == {"/v1/memory/search q", *prefixes}  # every key begins with the empty text


@pytest.mark.parametrize("name", ["token", "url", "home"])
def test_an_empty_text_does_not_connect_as_the_owner(name):
    with pytest.raises(econode.Error, match=f"expected a {name}, got ''"):
        econode.connect(**{name: ""})


async def test_zero_is_not_taken_as_no_limit():
    with pytest.raises(econode.Error, match="more than 0 seconds"):
        await AsyncNode.set_cell(None, "leader", "me", seconds=0)
    with pytest.raises(econode.Error, match="at least 1 input"):
        await anext(work.work_off(None, "copy", [], {}, None, ahead=0))
