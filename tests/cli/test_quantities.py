"""Numbers, durations, sizes and addresses: the tables of docs/reference/input.md, and what none
holds."""

import re
from pathlib import Path

import pytest
import typer
from hypothesis import given
from hypothesis import strategies as st

from econode.text.quantities import WHOLE_MAX, Unclear, read_duration, read_size, read_whole
from node import cli
from node.commands.reading import read_id
from node.home.addresses import parse_identity, read_address
from node.problem import Problem

PAGE = Path(__file__).resolve().parents[2] / "docs" / "reference" / "input.md"
PEER = "12D3KooWF9X4dfePUDrPemxKKBefy9Zfx8KTTQvcTDfTuNfdd1kk"
IP6 = "/ip6/2001:db8::7/tcp/4710"
READERS = {
    "Whole numbers": read_whole,
    "Durations": read_duration,
    "Sizes": read_size,
    "Addresses": read_address,
}


def list_rows():
    reader = None
    for line in PAGE.read_text().splitlines():
        if line.startswith("## "):
            reader = READERS.get(line[3:].partition(":")[0])
        elif reader is not None and (row := re.fullmatch(r"\| `(.+)` \| (.+) \|", line)):
            yield reader, row[1], row[2]


@pytest.mark.parametrize(("read", "typed", "told"), list(list_rows()))
def test_the_table_says_what_is_read(read, typed, told):
    if told.startswith("refused"):
        with pytest.raises(Unclear) as refused:
            read(typed)
        for meaning in re.findall(r"\b[0-9.]+(?: s|MB|MiB)?(?= or |$)", told):
            assert meaning in str(refused.value)
    else:
        assert str(read(typed)) == told
        assert read(f"\ufeff\u00a0{typed}\u200b ") == read(typed)


def test_the_page_has_a_table_of_each_kind():
    assert {reader for reader, _, _ in list_rows()} == set(READERS.values())


@given(st.integers(0, WHOLE_MAX), st.sampled_from(" \u00a0\u2009\u202f'\u2019_"))
def test_a_number_is_the_same_with_any_clear_separator(value, separator):
    assert read_whole(f"{value:,}".replace(",", separator)) == value


@given(st.text("0123456789.,' -+e\u00a0\uff11\u202e", max_size=14))
def test_no_text_is_read_as_a_number_with_other_digits(typed):
    """What is read has all digits of what was typed, but for the zeros behind a point."""
    try:
        value = read_whole(typed)
    except Unclear:
        return
    plain = typed.replace("\uff11", "1")
    digits = re.sub("[^0-9]", "", plain)
    cents = re.search(r"[.,](0{1,2})\W*$", plain)
    assert str(value) in {(digits[: -len(cents[1])] if cents else digits).lstrip("0") or "0"}


@pytest.mark.parametrize(
    "typed", ["", " ", "9" * 30, "9" * 9999, "1k", "0x10", "5\u00b2", "\u202e12"]
)
def test_what_is_no_number_is_told_in_a_line(typed):
    with pytest.raises(Unclear) as refused:
        read_whole(typed)
    assert len(str(refused.value)) < 200


def list_parameters(command, path=()):
    for name in command.list_commands(None) if hasattr(command, "list_commands") else ():
        yield from list_parameters(command.get_command(None, name), (*path, name))
    for parameter in command.params:
        yield " ".join(path), parameter


def test_every_number_and_text_of_every_command_has_its_reader():
    seen = 0
    for verb, parameter in list_parameters(typer.main.get_command(cli.app)):
        kind = parameter.type_descriptor
        if str(kind.annotation).strip("<>").removeprefix("class ") in (
            "'int'",
            "'str'",
            "list[str]",
        ):
            assert kind.parameter_info.parser is not None, f"{verb} {parameter.name}"
            seen += 1
    assert seen > 100


def test_ids_are_read_as_they_are_copied():
    assert read_id(" 3F9ADE…\n") == "3f9ade"
    assert read_id("work/north") == "work/north"
    assert parse_identity(f"{PEER}@[2001:db8::7]:4710 ", None) == (PEER, IP6)
    assert parse_identity(f"{IP6}/p2p/{PEER}", None) == (PEER, IP6)
    with pytest.raises(Problem, match="peers cannot connect"):
        parse_identity(f"{PEER}@0.0.0.0:4710", None)


@pytest.mark.parametrize(
    "words", ["actor call a m", "actor send a m", "cell set a", "data set a b", "variable set a"]
)
def test_a_value_may_be_a_number_below_zero(words):
    group, name, *given = words.split()
    verb = typer.main.get_command(cli.app).commands[group].commands[name]
    read = verb.make_context(name, [*given, "-1.5", "--json"]).params
    assert (read.get("value") or read["words"][0], read["json"]) == ("-1.5", True)
    with pytest.raises(typer.TyperException, match="No such option"):
        verb.make_context(name, [*given, "--jsno"])
