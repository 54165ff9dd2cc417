#!/bin/sh
# Make .venv from the locked lists: `install.sh run` (anew), then `install.sh` with dev, market, mcp,
# a2a, otel, dask, scripts, native, meaning, functions, agents, examples, browser, docs, fuzz or
# project.
# `install.sh together NAME...` installs several of these lists at once, which is faster.
# `install.sh bubblewrap` downloads that program if the system lacks it; it needs `native`.
# `install.sh package` installs a copy of the project, where `project` links to the source.
# ECONODE_VENV names another folder than .venv.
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

# pip would write bytecode on one core, and for the packages' own tests too. Like pip, this passes
# over files that are not valid in this version of Python.
compile_packages() {
    echo "setup: compiling them, so that commands start quickly"
    show_progress "$VENV"/bin/python -W ignore -m compileall -qq -j 0 -x /tests/ "$VENV"/lib || :
}

check_wheels() {
    case $1 in
    market | fuzz)
        "$VENV"/bin/python -c 'import sys; sys.exit(sys.version_info >= (3, 15))' ||
            fail "the optional part $1 has no wheels for Python 3.15. Install Python 3.14, \
and install Econode anew: by install.sh, or in a clone after \`make clean\`"
        ;;
    esac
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
        check_wheels "$name"
        shift
        set -- "$@" -r "requirements/requirements-$name.lock"
    done
    install_locked --no-binary pysyncobj --no-compile "$@"
    remove_trio_stubs
    compile_packages
    ;;
market)
    check_wheels market
    echo "setup: the extra solver"
    install_locked -r requirements/requirements-market.lock
    ;;
fuzz)
    check_wheels fuzz
    install_locked -r requirements/requirements-fuzz.lock
    ;;
browser | docs | mcp | a2a | otel | dask | scripts | native | meaning | functions | agents | examples)
    echo "setup: installing the packages of the optional part $1"
    install_locked -r "requirements/requirements-$1.lock"
    ;;
bubblewrap)
    "$VENV"/bin/python -P -m node.exec.environments.bubblewrap_download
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
