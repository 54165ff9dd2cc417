"""Files that go along with tasks: none is lost, and lists read the same however they were saved."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

import econode
from econode.graphs import list_files
from econode.plain_text import normalise_list
from protocols.extras.graphs.inputs import split


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(("each", "text"), [("line", "a\nü\n"), ("member", '["a",\n"ü"]')])
def test_a_list_gives_the_same_tasks(tmp_path, encoding, end, each, text):
    (tmp_path / "list").write_bytes(text.replace("\n", end).encode(encoding))
    (named,) = list_files({"step": {"a": {"file": "list", "each": each}}}, tmp_path)
    assert split(named.read(), each) == (b"a", "ü".encode())


@pytest.mark.parametrize("data", [b"\x01\r\n", b"gr\xfc\r\n", b"a\0", b"\x89PNG\r\n"])
def test_what_is_no_text_stays_as_it_is(data):
    assert normalise_list(data) == data


@given(st.binary())
def test_any_bytes_are_kept_or_become_text(data):
    made = normalise_list(data)
    assert made == data or "\r" not in made.decode()


def test_a_file_that_is_no_list_stays_as_it_is(tmp_path):
    (tmp_path / "list").write_bytes(b"a\r")
    whole, lines = {"file": "list"}, {"file": "list", "each": "line"}
    assert next(list_files({"step": {"a": whole}}, tmp_path)).read() == b"a\r"
    with pytest.raises(econode.Error, match="read as a list"):
        list(list_files({"step": {"a": whole, "b": lines}}, tmp_path))


def test_two_attached_files_of_one_name_are_refused(tmp_path):
    for folder in ("north", "south"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "sales.csv").write_text(folder)
    with pytest.raises(
        econode.Error, match=r"both arrive as 'sales\.csv' in the .* \(step\.a\.attach"
    ):
        list(
            list_files(
                {"step": {"a": {"attach": ["north/sales.csv", "south/sales.csv"]}}}, tmp_path
            )
        )
