#!/bin/sh
# Make .venv from the locked lists: `install.sh run` (anew), then `install.sh` with dev, market, mcp,
# a2a, otel, dask, scripts, native, meaning, functions, agents, examples, browser, docs, fuzz or
# project.
# `install.sh together NAME...` installs several of these lists at once, which is faster.
# `install.sh bubblewrap` downloads that program if the system lacks it; it needs `native`.
# `install.sh package` installs a copy of the project, where `project` links to the source.
# ECONODE_VENV names another folder than .venv. PREFER_OPTIMISED=1 may take a faster Python.
# `install.sh check` says "whole" of a .venv that works.
# Only pip and venv are used, nothing is compiled, and nothing without a locked hash is installed.
# The Makefile stamps each step after it ended well, so an interrupted one starts over.
set -eu
cd "$(dirname "$0")/.."

VENV=${ECONODE_VENV:-.venv}

fail() {
    echo "setup: $1" >&2
    exit 1
}

# Runs a quiet command. On a terminal, a line counts its seconds.
show_progress() {
    if [ ! -t 2 ]; then
        "$@"
        return
    fi
    (
        seconds=0
        while sleep 1 && kill -0 $$ 2>/dev/null; do
            seconds=$((seconds + 1))
            printf '  %s s\r' $seconds >&2
        done
    ) &
    counter=$! code=0
    "$@" || code=$?
    kill $counter 2>/dev/null || :
    printf '        \r' >&2
    return $code
}

install() {
    show_progress "$VENV"/bin/python -m pip install -qq --disable-pip-version-check --no-input --no-deps \
        --no-build-isolation --use-pep517 "$@"
}

install_locked() {
    install --require-hashes --only-binary :all: --no-binary varint --no-binary python-baseconv "$@"
}

# Prints the system's Python of the same version if $1 was built without optimisations, as pyenv's
# are.
prefer_optimised() {
    system=$("$1" -I -c 'import sys, sysconfig
is_optimised = "--enable-optimizations" in sysconfig.get_config_var("CONFIG_ARGS")
print(sys.argv[1] if is_optimised else "/usr/bin/python3.%d" % sys.version_info[1])' "$1")
    PYTHON=$system sh requirements/python.sh 2>/dev/null || echo "$1"
}

# pip would write bytecode on one core, and for the packages' own tests too. Like pip, this passes
# over files that are not valid in this version of Python.
compile_packages() {
    echo "setup: compiling them, so that commands start quickly"
    show_progress "$VENV"/bin/python -W ignore -m compileall -qq -j 0 -x /tests/ "$VENV"/lib || :
}

remove_trio_stubs() {
    # trio-typing brings stubs of an old trio that would hide trio's own types from mypy.
    rm -rf "$VENV"/lib/python3.*/site-packages/trio-stubs
}

case "${1:-}" in
check)
    # After an upgrade of Python .venv/bin/python leads nowhere, or to one without our packages; its
    # commands name the folder that they were installed in.
    if .venv/bin/python -I -c 'import importlib.util, sys; sys.exit(
        importlib.util.find_spec("trio") is None)' 2>/dev/null &&
        { [ ! -e .venv/bin/econode ] || grep -qF "$(pwd -P)/.venv/" .venv/bin/econode; }; then
        echo whole
    fi
    ;;
run)
    python=$(sh requirements/python.sh)
    if [ -n "${PREFER_OPTIMISED:-}" ] && [ -z "${PYTHON:-}" ]; then
        python=$(prefer_optimised "$python")
    fi
    echo "setup: this takes a few minutes, and about 500 MB in $VENV"
    echo "setup: installing $(grep -c '==' requirements/requirements.lock) locked packages" \
        "for $("$python" --version)"
    rm -rf "$VENV"
    "$python" -m venv "$VENV"
    install_locked -r requirements/build.lock
    install_locked --no-compile -r requirements/requirements.lock
    compile_packages
    ;;
dev)
    echo "setup: tools for tests and checks"
    install_locked --no-binary pysyncobj -r requirements/requirements-dev.lock
    remove_trio_stubs
    ;;
together)
    shift
    echo "setup: installing the packages of the optional parts ($(echo "$*" | sed 's/ /, /g'))"
    for name; do
        shift
        set -- "$@" -r "requirements/requirements-$name.lock"
    done
    install_locked --no-binary pysyncobj --no-compile "$@"
    remove_trio_stubs
    compile_packages
    ;;
market)
    echo "setup: the extra solver"
    install_locked -r requirements/requirements-market.lock
    ;;
fuzz)
    "$VENV"/bin/python -c 'import sys; sys.exit(sys.version_info >= (3, 14))' ||
        fail "the fuzzer atheris has no wheel for Python 3.14. Fuzz with 3.11 to 3.13: \
make clean fuzz PYTHON=/path/to/python3.13"
    install_locked -r requirements/requirements-fuzz.lock
    ;;
browser | docs | mcp | a2a | otel | dask | scripts | native | meaning | functions | agents | examples)
    echo "setup: installing the packages of the optional part $1"
    install_locked -r "requirements/requirements-$1.lock"
    ;;
bubblewrap)
    "$VENV"/bin/python -P -m node.environments.bubblewrap_download
    ;;
package)
    echo "setup: installing Econode itself"
    install .
    ;;
project)
    echo "setup: installing Econode itself"
    install --editable .
    ;;
*)
    fail "usage: install.sh check | run | dev | market | mcp | a2a | otel | dask | scripts | native | meaning | functions | agents | examples | browser | docs | fuzz | bubblewrap | package | project"
    ;;
esac
