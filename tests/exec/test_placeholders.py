"""A value of `--each` is never code, and arrives unchanged: in real shells and interpreters."""

import os
import random
import shlex
import shutil
import subprocess
import sys
from contextlib import suppress

import pytest

from econode.exec.inputs import shell_quoting
from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import read_inputs
from econode.problem import Problem

HOSTILE = "a[$(touch RAN)]  b'\"`touch RAN`; touch RAN #*{}\n\\ é&%s\nEND\ntouch RAN"
SHOW = "printf '[%s]' "
WORD = "WoRd"
"""The control: a value that means nothing to a shell, typed in place of the placeholder."""


def run(argv, variables, folder):
    environment = {"PATH": os.environ["PATH"], **variables}
    done = subprocess.run(
        argv, env=environment, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, timeout=60
    )
    assert not (folder / "RAN").exists(), argv
    return done.stdout.decode(errors="replace")


def run_filled(argv, value, folder):
    return run(*fill_placeholders(argv, value, 1), folder)


def run_control(argv, value, folder):
    return run([word.replace("{}", value) for word in argv], {}, folder)


PORTABLE = [
    "# don't {}\n" + SHOW + "{} # it's {}",
    'cat <<END\nit\'s "{}" $HOME ${HOME} $(echo a) \\$\n  {}\nEND\n' + SHOW + "{}",
    "cat <<'END'\n$HOME `a` \\\\ '{}' $(b)\nEND",
    'cat <<-"END" | cat\n\t{}\n\tEND',
    "cat >out <<\\END\n{}\nEND\ncat out",
    SHOW + '"`printf %s {}`"',
    "case {} in {}) " + SHOW + "{};; *) echo no;; esac",
    SHOW + '"$(case a in a) printf %s {};; esac)"',
    SHOW + '${x:-{}} "${x:-{}}" "${x:-a "{}"}"',
    "x={}.gz; " + SHOW + '"${x%{}.gz}" "${x#{}}" "${x}{}"',
    'f={}; i=0; i=$((i + 1)); [ -n "$f" ] && [ {} != b ] && ' + SHOW + '"$f" $i',
    "for f in {} b; do " + SHOW + '"$f"; done',
    "f() { " + SHOW + '"$1"; }; f {}',
    "export A={}; printenv A",
    SHOW + "a \\\n  --in={} 'é{}' \"a\n{}\" 2>&1",
    "awk 'BEGIN { printf \"%s\", ARGV[1] }' {}",
    "sh -c 'printf %s \"$1\"' sh {}",
    SHOW + '{} a\\ {} "$ {}" && sh <<END\necho\nEND',
    'f={}; cat <<END\n$(printf %s "$f") $f\nEND',
    'd=/usr; "$d"/bin/printf %s {} | cat',
]
BASH = [
    SHOW + "$'a\\'\\t{}\\n' {}",
    "[[ {} == {} && -n {} && 1 -eq 1 ]] && " + SHOW + "{}",
    "a=({} b); " + SHOW + '"${a[0]}" {a,{}}',
    "cat <<< {}; cat <(printf %s {})",
    "for ((i = 0; i < 2; i++)); do " + SHOW + "{}; done",
]


@pytest.mark.parametrize(
    ("shell", "script"), [*(("sh", x) for x in PORTABLE), *(("bash", x) for x in PORTABLE + BASH)]
)
def test_an_ordinary_script_gets_any_value(tmp_path, shell, script):
    expected = run_control([shell, "-c", script], WORD, tmp_path)
    assert WORD in expected
    assert run_filled([shell, "-c", script], HOSTILE, tmp_path) == expected.replace(WORD, HOSTILE)


@pytest.mark.parametrize(
    "start",
    [
        *(
            "bash -c -e",
            "bash -c -o pipefail",
            "bash -c --",
            "sh +x -c",
            "sh -c +x -",
            "/bin/sh -uc",
        ),
        *("bash --norc -O extglob -co pipefail", "bash --rcfile a -c", "bash +c", "busybox sh -c"),
        *(
            "env -u B A=1 timeout -s KILL 50 nice -n 1 sh -c",
            "flock lock sh -c",
            "ionice -c 3 sh -c",
        ),
    ],
)
def test_the_script_is_found_behind_options_and_wrappers(tmp_path, start):
    argv, variables = fill_placeholders([*start.split(), SHOW + "{}"], HOSTILE, 1)
    assert argv[-1] == SHOW + '"${ECONODE_INPUT}"'
    if shutil.which(argv[0]):
        assert run(argv, variables, tmp_path) == f"[{HOSTILE}]"


EVALUATING = [
    *('x={}; sh -c "\necho $x"', 'sh -c $"echo {}"', "eval$u echo {}", "echo >&{} y; echo y"),
    *("builtin declare -i n; n={}; echo $n", "$u eval echo {}", 'x={}; sh -c "echo $xé"'),
    *("cd . && sh <<E\necho {}\nE", "cd . && sh >&1 -c 'echo {}'", "cat <<E | sh\necho {}\nE"),
    *("cd . && echo echo {} | (sh) 2>&1", "x={}; $x || echo y", "command {} || echo y"),
    *("x={}; cat <<E\n$(eval echo $x)\nE", "printf -va{} x; echo y", "printf -- '{}\\n'"),
    *("echo $(({} + 1))", "echo $[{}]", "(({} > 1)) && echo y", "let x={}; echo $x"),
    *("[[ {} -eq 2 ]] && echo y", "[[ a && 1 -lt '{}' ]] && echo y", "x=abcd; echo ${x:{}:1}"),
    *("a=(a b c); echo ${a[{}]}", "a[{}]=1; echo ${!a[@]}", "a=([{}]=1); echo ${!a[@]}"),
    *("n={}; m=$n; echo $((m))", "declare -i n; n={}; echo $n", "f() { echo $(($1)); }; f {}"),
    *("for n in {}; do [[ $n -gt 1 ]] && echo y; done", "read n <<< {}; echo $((n))"),
    *("echo $(($(echo {})))", "n=$(echo {}); echo $((n))", "n={}; cat <<E\n$((n))\nE"),
    *("for ((i = 0; i < {}; i++)); do echo $i; done", "echo {1..{}}", "cat <<E\n $(({}))\nE"),
    *("eval echo {}", "x={}; eval echo $x", "trap 'echo {}' EXIT", "command eval 'echo {}'"),
    *('sh -c "echo {}"', 'x={}; bash -c "echo $x"', "echo echo {} | sh", "sh <<E\necho {}\nE"),
    *("bash <<< 'echo {}'", ". <(echo echo {})", "$BASH -c 'echo {}'", "sh >&1 -c 'echo {}'"),
    *("x={}; echo ${!x}y", "test -v {} || echo y", "[[ -v {} ]] || echo y", "unset a{}; echo y"),
    *("printf -v a{} x; echo y", "declare a{}=1; echo y", "echo y 1>&{} 2>&1; echo y"),
    *("perl -e 'print {}'", 'x={}; perl -e "print $x"', "perl <<'E'\nprint {}\nE"),
    *("printf '{}\\n'", "echo `echo \\\\ {}`", "cat <<A <<B\na\nA\n{}\nB", "a{} || echo y"),
]


@pytest.mark.parametrize(
    "argv",
    [
        *(["bash", "-c", script] for script in EVALUATING),
        *map(
            shlex.split,
            [
                "env -i sh -c 'echo {}'",
                "echo sh -c 'echo {}'",
                "env -S 'echo {}'",
                "flock lock -c 'echo {}'",
                "zsh -c 'echo {}'",
                "fish -c 'echo {}'",
                "csh -fc 'echo {}'",
                f"{sys.executable} -W ignore -Ic 'print({{}})'",
                f"timeout 50 {sys.executable} '-cprint(\"{{}}\")'",
                "perl -le 'print {}'",
                "node --eval='console.log({})'",
                "Rscript -e 'x <- 1' -e 'cat({})'",
                "awk -v a=1 'BEGIN { print {} }'",
                "sh -c 'echo a | sed s/a/{}/'",
            ],
        ),
    ],
    ids=shlex.join,
)
def test_code_takes_only_plain_values(tmp_path, argv):
    with pytest.raises(Problem) as caught:
        fill_placeholders(argv, HOSTILE, 1)
    assert "ECONODE_INPUT" in caught.value.remedy
    filled = fill_placeholders(argv, "2", 1)
    if shutil.which(argv[0]):
        assert run(*filled, tmp_path) == run_control(argv, "2", tmp_path) != ""


@pytest.mark.parametrize(
    ("command", "good", "bad"),
    [
        ("python -c 'open(\"{}\")'", "data/é-1.csv", 'a")#'),
        ("python -c 'print({})'", "-1e-3", "2024-01-05"),
        ("python {}", "my script.py", "-cprint(1)"),
        ("sed s/a/{}/ f", "b c.txt", "b/e"),
        ("sed 's|a|{}|' f", "b/c", "&"),
        ("awk '/{}/' f", "gene-1", "a/b"),
        ("bash -c 'echo $(({}))'", "10", "010"),
        ("bash -c 'echo $((10#{}))'", "010", "x"),
        ("bash -c 'n=$(wc -l <{}); echo $((n))'", "my file", "a[$(b)]"),
        ("bash -c 'n={}; n=${n%.txt}; echo $((n))'", "12.txt", "a[$(b)]"),
        ("bash -c 'f() { echo $(($1)) \"$2\"; }; f 1 {}'", "my file", "a[$(b)]"),
        ("python -c \"# don't\nopen('{}')\"", "data/a.csv", "'"),
        ("env {} a", "A=b c", "-Stouch b"),
        ("sh -c '{} a'", "gzip", "eval"),
        ("sh -c 'cat <<END\n`a`\n{}\nEND'", "b", "END"),
    ],
)
def test_a_limit_fits_its_place(command, good, bad):
    fill_placeholders(shlex.split(command), good, 1)
    with pytest.raises(Problem, match="in input 7"):
        fill_placeholders(shlex.split(command), bad, 7)


@pytest.mark.parametrize("command", ["python -c", "perl -e {}", "sh -c 'eval {}'", "sh -{} a"])
def test_a_value_is_never_the_whole_code(command):
    with pytest.raises(Problem, match="expected no placeholder"):
        fill_placeholders(shlex.split(command), "a", 1)


@pytest.mark.parametrize(
    "command",
    [
        *("python -u a.py -c {}", "python -m a -c {}", "python -c pass {}", "grep -r awk {}"),
        *("awk -f a.awk {}", "sed -n 1p {}", "jq --arg a {} .", "sh a.sh -c {}", "gcc -c {}"),
        *("sh -c a sh {}", "Rscript a.R -e {}", "echo xEcn0ncEx {}", "env A={} a", "./{} -v"),
    ],
)
def test_an_argument_takes_any_value(command):
    words = command.split()
    assert fill_placeholders(words, HOSTILE, 1)[0] == [x.replace("{}", HOSTILE) for x in words]


@pytest.mark.parametrize("command", ["sh -c {}", "bash -c -e {}", "env -i sh -c {}", "sh -c"])
def test_a_line_as_the_whole_script_is_a_command(tmp_path, command):
    assert run_filled(command.split(), "echo a; echo b", tmp_path) == "a\nb\n"


def test_a_script_is_parsed_once_and_only_for_a_placeholder(monkeypatch):
    calls = []
    rewrite = shell_quoting.rewrite_script
    monkeypatch.setattr(shell_quoting, "rewrite_script", lambda *x: calls.append(x) or rewrite(*x))
    for number in range(100):
        fill_placeholders(["sh", "-c", "echo once {}"], str(number), number)
    fill_placeholders(["sh", "-c", "echo $0", "{}"], "a", 1)
    assert len(calls) == 1


def test_a_refusal_names_the_column_and_its_variable(tmp_path):
    (tmp_path / "t.csv").write_text("a,rate\n1,2+2\n")
    argv = ["bash", "-c", "echo $(({rate}))"]
    [(text, columns)] = read_inputs(str(tmp_path / "t.csv"), argv, True)
    with pytest.raises(Problem, match=r"\{rate\} stands in arithmetic") as caught:
        fill_placeholders(argv, text, 1, columns)
    assert "ECONODE_COLUMN_2" in caught.value.remedy


@pytest.mark.parametrize("table", ["LABEL,RATE\na,1", "LABEL,RATE\na,b", "title\nLABEL,RATE\na,1"])
def test_a_header_in_other_capitals_is_refused(tmp_path, table):
    (tmp_path / "t.csv").write_text(table)
    with pytest.raises(Problem, match="got 'RATE'"):
        read_inputs(str(tmp_path / "t.csv"), ["echo", "{rate}"], True)


def test_a_table_arrives_as_utf8_in_an_ascii_locale(tmp_path):
    (tmp_path / "t.csv").write_bytes("größe,n\né €,1\n".encode())
    program = """
import os, sys
from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import read_inputs
assert sys.getfilesystemencoding() == "ascii" or sys.platform == "darwin"
[(text, columns)] = read_inputs("t.csv", sys.argv[1:], True)
os.execvpe("sh", *fill_placeholders(sys.argv[1:], text, 1, columns))
"""
    argv = [sys.executable, "-c", program, "sh", "-c", SHOW + "{größe}"]
    locale = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    assert run(argv, locale, tmp_path) == "[é €]"


def make_word(rng, depth):
    parts = ["{}", "{}", "'a {}'", '"{} b"', "\\'", '"\'"', "'\"'", "a#", "$x", "${u:-{}}", "\\\\"]
    parts += ['"${u:-{}}"', '"\\"{}"', "$'\\t{}'", "'\\'", '"$x{}"', "\\ ", "é", '"$ {}"', "$((1))"]
    if depth and rng.random() < 0.3:
        inner = f"printf %s {make_word(rng, depth - 1)}"
        return rng.choice(['"$(%s)"', '"a$(%s){}"', '"`%s`"', '"${u:-$(%s)}"']) % inner
    return "".join(rng.choices(parts, k=rng.randint(1, 3)))


def make_script(rng, depth=2):
    def make_statement():
        word = make_word(rng, 2)
        forms = [SHOW + word, f"{SHOW}\\\n {word}", f'y={word}; {SHOW}"$y"', f": # it's {word}"]
        lines = [
            "{}",
            " '{}'",
            '"{}',
            "$x",
            "ENDS",
            " END",
            "\t{}",
            "# {}",
            "\\\\{}",
            "$(echo a)",
            "",
        ]
        body = "\n".join(rng.choices([*lines, '$(printf %s "{}")', "`echo '\"'`", "a\\"], k=3))
        start = rng.choice(["END", "'END'", '"END"', "\\END", "-END", " END | cat"])
        forms.append(f"cat <<{start}\n{body}\nEND")
        if depth:
            outer = ["( %s\n)", "{ %s\n}", "if true; then %s\nfi", "case a in a) %s\n;; esac"]
            forms += [form % make_script(rng, depth - 1) for form in rng.sample(outer, 2)]
        return rng.choice(forms)

    return "\n".join(make_statement() for _ in range(rng.randint(1, 2)))


def compare_random_scripts(folder, shell, seeds):
    """The number of scripts that took a hostile value. The others have refused it."""
    taken = 0
    for seed in seeds:
        rng = random.Random(seed)
        argv = [shell, "-c", "x=1\n" + make_script(rng) + "\n: {}"]
        typed = [word.replace("$x{}", "${x}{}") for word in argv]
        expected = run_control(typed, WORD, folder)
        pieces = [*" \t\n'\"\\$`*?;&|<>#(){}[]~!é", "$(touch RAN)", "\nEND\n", "; touch RAN"]
        for value in (WORD, HOSTILE, "".join(rng.choices(pieces, k=6)) + "z"):
            try:
                output = run_filled(argv, value, folder)
            except Problem:
                assert value != WORD or "$x{}" in argv[2], (seed, argv)
                continue
            assert output == expected.replace(WORD, value), (seed, argv, value)
            taken += value == HOSTILE
    return taken


@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize("count", [200, pytest.param(3000, marks=pytest.mark.full)])
def test_random_scripts_agree_with_the_shell(tmp_path, shell, count):
    assert compare_random_scripts(tmp_path, shell, range(count)) > count // 3


@pytest.mark.parametrize("count", [500, pytest.param(10_000, marks=pytest.mark.full)])
def test_a_damaged_script_is_refused_or_runs_no_value(tmp_path, count):
    pieces = [*" \n'\"\\$`#(){}[];=é\udc80\r", "{}", "$(", "$((", "${", "<<E", "\nE\n", "$'", "))"]
    for seed in range(count):
        rng = random.Random(seed)
        script = rng.choice([x for x in PORTABLE + BASH + EVALUATING if "for ((" not in x])
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(len(script))
            script = script[:at] + rng.choice(["", *pieces]) + script[at + rng.randint(0, 1) :]
        with suppress(Problem):
            argv, variables = fill_placeholders(["bash", "-c", script], "a[$(touch RAN)]", 1)
            run(argv, variables, tmp_path)
        for file in tmp_path.iterdir():  # a later script could run it
            file.unlink()


@pytest.mark.parametrize("script", ["$(" * 2000 + "a {}" + ")" * 2000, "a {} && " * 2000 + "b"])
def test_a_very_deep_script_takes_plain_values(script):
    assert "x.txt" in fill_placeholders(["sh", "-c", script], "x.txt", 1)[0][2]


@pytest.mark.parametrize(
    ("entry_point", "argv"),
    [
        (["sh", "-c"], [SHOW + "{}"]),
        (["env", "A=1", "/bin/bash", "-o", "pipefail", "-c"], [SHOW + "{}"]),
        (["sh", "-c", '"$@"', "entry"], ["sh", "-c", SHOW + "{}"]),
    ],
)
def test_a_value_stays_data_behind_an_images_entry_point(tmp_path, entry_point, argv):
    filled, variables = fill_placeholders(argv, HOSTILE, 1, entry_point=entry_point)
    assert run([*entry_point, *filled], variables, tmp_path) == f"[{HOSTILE}]"
