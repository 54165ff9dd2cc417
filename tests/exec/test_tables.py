"""`--each FILE --columns` reads tables as people and spreadsheets save them."""

import csv
import io
import random
import subprocess
from contextlib import suppress

import pytest

from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import list_hints, read_inputs
from node.problem import Problem

HOSTILE = "a  b'\"$(touch x)`touch x`;*{}{1}{v}\n\\.gz"


@pytest.fixture
def read(tmp_path):
    def read(data, command, name="t.csv", has_columns=True):
        path = tmp_path / name
        path.write_bytes(data if isinstance(data, bytes) else data.encode())
        return read_inputs(str(path), command.split("|"), has_columns)

    return read


def fill(inputs, command):
    return [fill_placeholders(command.split("|"), x.text, 1, x.columns)[0] for x in inputs]


def write(rows, **dialect):
    output = io.StringIO()
    csv.writer(output, **dialect).writerows(rows)
    return output.getvalue()


@pytest.mark.parametrize(
    "data",
    [
        "name,n\né x,1\nb,2",
        "\ufeffname,n\r\né x,1\r\nb,2\r\n",
        "name,n\ré x,1\rb,2\r",
        "name\tn\r\né x\t1\r\nb\t2\r\n".encode("utf-16"),
        "name;n\né x;1\nb;2\n".encode("cp1252"),
        "sep=;\nname;n\né x;1\nb;2\n",
        "sep=|\nname|n\né x|1\nb|2\n",
        "\n,,\nname,n,,\né x,1,,\n\n , ,\nb,2,,\n",
        ' name , n\n"é x" , 1\nb  , "2"\n',
        "name,n\né x,1\n\ufeffname,n\nb,2\n",
    ],
)
@pytest.mark.parametrize("command", ["{name}|{n}", "{1}|{2}"])
def test_every_dialect_gives_equal_inputs(read, data, command):
    assert read(data, command) == [
        ("é x,1", {"1": "é x", "2": "1", "name": "é x", "n": "1"}),
        ("b,2", {"1": "b", "2": "2", "name": "b", "n": "2"}),
    ]


@pytest.mark.parametrize(
    ("data", "command", "expected"),
    [
        ("a;1,5\nb;2,5", "{1}|{2}", [["a", "1,5"], ["b", "2,5"]]),
        ("a,x;y\nb,z;w", "{1}|{2}", [["a", "x;y"], ["b", "z;w"]]),
        ('a;"x,y"\nb;"z,w"', "{2}", [["x,y"], ["z,w"]]),
        ('"""Hi"" there"\t5"', "{1}|{2}", [['"Hi" there', '5"']]),
        ('"a"\t"x\nb\ty"\nc\tz', "{2}", [["x\nb\ty"], ["z"]]),
        ('a," x,""y""\r\nz "', "{2}", [[' x,"y"\nz ']]),
        ("größe,a.b,c d\nx,y,z", "{größe}|{a.b}|{c d}", [["x", "y", "z"]]),
        ("who\nDoe, Jo\nRoe, Al", "{who}", [["Doe, Jo"], ["Roe, Al"]]),
        ("My runs\n\na,b\nx,y", "{b}", [["y"]]),
        ("Who,Sizes,\na,b,c\nx,y,z", "{b}", [["y"]]),
        ("a,b\nx,print", "{1}|{print}", [["a", "{print}"], ["x", "{print}"]]),
        ("a,b,a\nx,y", "{b}", [["y"]]),
        ("a,\nb,", "{2}", [[""], [""]]),
        ("a,NA\nb,2", "{1}", [["a"], ["b"]]),
        ("a.png,auto\nb.png,2", "{2}", [["auto"], ["2"]]),
        ("a,b", "x", [["x", "a,b"]]),
        ("a,b", "{0}|${1}|{print $1}|{1,2}", [["{0}", "${1}", "{print $1}", "{1,2}", "a,b"]]),
        ("v,w\n{2}{},{v}", '{"k": {v}}|{w}', [['{"k": {2}{}}', "{v}"]]),
        ("#,v\n7,x", "{#}|{v}", [["1", "x"]]),
    ],
)
def test_columns_are_filled(read, data, command, expected):
    assert fill(read(data, command), command) == expected


@pytest.mark.parametrize(
    ("data", "command", "message"),
    [
        ('a,b\n"x\ny",1\nz', "{b}", r"line 4 .* expected 2 columns for \{b\}, got 1"),
        ("sep=;\na;b\nc", "{2}", "line 3"),
        ("a,b", "{9}", "expected 9 columns .* got 2"),
        ("a,b\nDoe, Jo,1", "{b}", "line 2 .* got 3"),
        ("a,a\nx,y", "{a}", "columns 1 and 2"),
        ('a,b\nx,"y\nz,w', "{a}", "line 2 .* closing quote"),
        ('a\tb\n"Hi" there\t5"', "{1}", "line 2 .* delimiter after the closing quote"),
        ('a\tb\nc\td\n"open\te', "{1}", "line 3 .* closing quote, got the end"),
        ('c\tz\na\t"x\nb\ty"', "{2}", "line 2 .* join several rows"),
        pytest.param('a,"' + "x,y\n" * 50_000, "{1}", "line 1 .* unclosed quote", id="long"),
        ("a b\nc d", "{2}", "got spaces"),
        ("a   b\nc   d", "{1}", "got spaces"),
        ("a|b\nc|d", "{a}", "got bars"),
        (b"PK\x03\x04", "{1}", "workbook"),
        (b"\xd0\xcf\x11\xe0", "{1}", "workbook"),
        (b"a,b\n\x81,c", "{1}", "line 2 .* 0x81"),
        ("a,b\n", "{a}", "only a header"),
        ("", "{1}", "got none"),
    ],
)
def test_a_bad_table_gets_a_cause_and_a_remedy(read, data, command, message):
    with pytest.raises(Problem, match=message) as caught:
        read(data, command)
    assert caught.value.remedy


def test_a_table_comes_from_a_file_or_standard_input(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"a\tb\n")))
    assert read_inputs("-", ["{1}"], True) == [("a,b", {"1": "a", "2": "b"})]
    with pytest.raises(Problem, match="the pattern"):
        read_inputs("*.csv", ["{1}"], True)


def test_the_suffix_tsv_keeps_commas_in_values(read):
    assert fill(read("a,b\tc\nd,e", "{1}", "t.tsv"), "{1}") == [["a,b"], ["d,e"]]
    assert fill(read("a, b\nc", "{1}", "t.tsv"), "{1}") == [["a, b"], ["c"]]


@pytest.mark.parametrize(
    ("data", "command", "has_columns", "expected"),
    [
        ("a,b\nx,y", "{1}|{b}|{c}|${2}", False, ["{1} stays as it is; --columns", "{b} stays"]),
        ("a,b\nx,y", "{}|{#}", False, []),
        ("a,b\nx,y", "{a}|{print}", True, ["as a header: a, b"]),
        ("a,b\nx,1", "{1}", True, ["as a header: a, b; to run it as an input"]),
        ("a,b\nx,y", "{1}", True, ["not as a header: a,b; if it is a header"]),
        ("seed,b\n1,y", "{b}|{seeds}", True, ["header", "did you mean {seed}?"]),
        ("name,b\nx,y", "{names}", True, ["not as a header", "did you mean {name}?"]),
        ("a;1,5\nb;2,5", "{1}", True, ["header", "sep=,"]),
        ("a,1\nb,c,2", "{1}", True, ["header", "line 2 has 3 columns"]),
        ("a,b\nx,1\nTotal,1", "{a}", True, ["header", "line 3 looks like a total"]),
        (b"\xe9,1", "{1}", True, ["header", "Windows-1252"]),
    ],
)
def test_hints(read, data, command, has_columns, expected):
    inputs = read(data, command, has_columns=has_columns)
    hints = list_hints(command.split("|"), inputs, has_columns)
    assert all(part in str(hint) for part, hint in zip(expected, hints, strict=True))


@pytest.mark.parametrize("word", ["{1}", '"{v}"', "'{v}'", '"$(printf %s {1})"', "{it's}"])
def test_a_hostile_value_stays_one_argument_in_a_script(read, tmp_path, word):
    [(text, columns)] = read(write([["v", "it's"], [HOSTILE, HOSTILE]]), "{v}")
    script = f"v=own; printf '[%s]' {word} ${{1}} ${{v}}"
    argv, variables = fill_placeholders(["sh", "-c", script, "sh", "x"], text, 1, columns)
    output = subprocess.check_output(argv, env=variables, cwd=tmp_path, text=True)
    assert (output, (tmp_path / "x").exists()) == (f"[{HOSTILE}][x][own]", False)


@pytest.mark.parametrize("script", ["{}", "{1}"])
def test_a_row_is_never_evaluated(read, script):
    [(text, columns)] = read("$(echo >x),b", script)
    with pytest.raises(Problem, match="as a command's name"):
        fill_placeholders(["sh", "-c", script], text, 1, columns)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
@pytest.mark.parametrize("delimiter", ",;\t")
def test_random_values_round_trip(read, encoding, delimiter):
    rng = random.Random(1)
    pieces = [*"ab1é€ ,;\t\n\"'\\$", "{1}", "\\n"]
    rows_by_text = {}
    for _ in range(100):
        header = ["key", "b", "c", "d"][: rng.randint(2, 4)]
        rows = [
            ["".join(rng.choices(pieces, k=rng.randint(0, 5))).strip(" ") for _ in header]
            for _ in range(rng.randint(1, 5))
        ]
        rows = [row for row in rows if "".join(row).strip()] or [["x"] * len(header)]
        quoting = rng.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL])
        data = write([header, *rows], delimiter=delimiter, quoting=quoting)
        data = data.replace("\r\n", "\n").replace("\n", rng.choice(["\n", "\r\n", "\r"]))
        inputs = read(data.encode(encoding), "{key}")
        assert [[x.columns[name] for name in header] for x in inputs] == rows, data
        assert inputs == read(write([header, *rows]), "{key}")
        for (text, _), row in zip(inputs, rows, strict=True):
            padded = [*row, "", ""][:4]
            assert (rows_by_text.setdefault(text, padded), text.splitlines()) == (padded, [text])


def test_random_bytes_give_inputs_or_a_problem(read):
    rng = random.Random(2)
    pieces = [bytes([x]) for x in b'ab1,,;\t\n\n\r"" |#\\\xe9\x81\x1a\x0c']
    pieces += [b"sep=", b"\xff\xfe", b"\xef\xbb\xbf"]
    for _ in range(4000):
        data = b"".join(rng.choices(pieces, k=rng.randint(0, 20)))
        data = rng.choice([data, data, b"sep=" + data, rng.randbytes(20)])
        command = rng.choice(["x", "{1}", "{2}|{a}", "sh|-c|{a} {b}"])
        with suppress(Problem):
            inputs = read(data, command, rng.choice(["t.csv", "t.tsv"]))
            assert fill(inputs, command)
            assert list_hints(command.split("|"), inputs, True)
