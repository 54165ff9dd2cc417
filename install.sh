#!/bin/sh
# Installs or upgrades the command `econode` for this user, without root or a compiler.
#
#   sh install.sh [EXTRA...]     EXTRA: scripts, a2a, dask, otel or market; an upgrade keeps them
#   sh install.sh --uninstall    removes the program, and keeps the node's home
#
# Each installation gets an environment of its own, with the hash-locked versions. PYTHON names the
# interpreter; if the system has no fit one, requirements/python.sh downloads one.
set -eu

source=$(cd "$(dirname "$0")" && pwd)
top=$HOME/.local/share/econode
command=$HOME/.local/bin/econode
USUAL_EXTRAS="native mcp meaning"
# Each further extra, with a package folder that shows whether it is installed.
FURTHER_EXTRAS="scripts:wasmtime a2a:a2a dask:distributed otel:opentelemetry/sdk market:ortools"

fail() {
    echo "install: $1" >&2
    exit 1
}

is_our_command() {
    [ "$(readlink "$command" || :)" = "$top/current/bin/econode" ]
}

is_running() {
    case "$(ps -A -ww -o args= 2>/dev/null)" in
    *"$top/releases/"*) return 0 ;;
    *) return 1 ;;
    esac
}

# This needs no Python, so it also works if an upgrade of the system has broken the installation.
remove_services() {
    for unit in "${XDG_CONFIG_HOME:-$HOME/.config}"/systemd/user/econode*.service; do
        grep -qsF -e "ExecStart=\"$command\"" -e "ExecStart=\"$top/" "$unit" || continue
        systemctl --user disable --now "${unit##*/}" ||
            fail "cannot stop $unit: log in directly, not through su or sudo, and uninstall again"
        rm "$unit"
        systemctl --user daemon-reload
    done
    for agent in "$HOME"/Library/LaunchAgents/econode*.plist; do
        grep -qsF -e "<string>$command<" -e "<string>$top/" "$agent" || continue
        # This fails if the agent is not loaded. `uninstall` reports a node that has not stopped.
        launchctl bootout "gui/$(id -u)/$(basename "$agent" .plist)" 2>/dev/null || :
        rm "$agent"
    done
}

uninstall() {
    remove_services
    if [ -f "${ECONODE_HOME:-$HOME/.econode}/node.json" ]; then
        # This fails in a broken installation. The next check reports a node that has not stopped.
        "$top/current/bin/econode" down 2>/dev/null || :
    fi
    if is_running; then
        fail "a node or a command of Econode still runs: end it with Ctrl-C or kill, \
and uninstall again. To find it: pgrep -af '$top/releases/'"
    fi
    if is_our_command; then
        rm "$command"
    fi
    rm -rf "$top"
    echo "Econode is uninstalled. Your key and data are still in ${ECONODE_HOME:-$HOME/.econode}."
}

choose_extras() {
    extras=$USUAL_EXTRAS
    for name; do
        [ -f "$source/requirements/requirements-$name.lock" ] ||
            fail "expected --uninstall or an extra (scripts, a2a, dask, otel, market), got '$name'"
        extras="$extras $name"
    done
    for pair in $FURTHER_EXTRAS; do
        for folder in "$top"/current/lib/python3.*/site-packages/"${pair#*:}"; do
            [ ! -d "$folder" ] || extras="$extras ${pair%:*}"
        done
    done
}

# A build writes beside its source, and would pick up what an earlier one has left there.
copy_source() {
    mkdir "$1" "$1/tests"
    (cd "$source" && cp -RL client crdt deploy devnet docs econode identity node protocols \
        requirements econode_command.py install.sh pyproject.toml LICENSE ./*.txt ./*.md "$1")
    cp -R "$source/tests/vectors" "$1/tests"
    rm -rf "$1/client/build" "$1"/client/*.egg-info
}

# A running node goes on with the release that it was started from.
remove_unused_releases() {
    running=$(ps -A -ww -o args= 2>/dev/null) || return 0
    for old in "$top"/releases/*; do
        case "$old" in "$release") continue ;; esac
        case "$running" in
        *"$old/"*) echo "A node still runs the earlier release: restart it." ;;
        *) rm -rf "$old" ;;
        esac
    done
}

install() {
    case "$(uname -s)" in
    MINGW* | MSYS* | CYGWIN*)
        fail "on Windows, install Econode inside WSL: see docs/reference/installing.md"
        ;;
    esac
    [ -f "$source/pyproject.toml" ] || fail "to install or upgrade, run install.sh of a clone"
    if [ -e "$command" ] && ! is_our_command; then
        fail "$command belongs to another installation. Remove that first, as by \
\`uv tool uninstall econode\` or \`pipx uninstall econode\`; your node's home stays"
    fi
    choose_extras "$@"
    mkdir -p "$top/releases" "$(dirname "$command")"
    release=$(mktemp -d "$top/releases/XXXXXX") copy=$release.source
    trap 'rm -rf "$release" "$copy"' EXIT
    trap 'exit 130' INT TERM HUP
    copy_source "$copy"
    export ECONODE_VENV="$release" PYTHON_DOWNLOADS="$top/python"
    unset PYTHONPATH
    sh "$copy/requirements/install.sh" run
    # shellcheck disable=SC2086 # one argument for each extra
    sh "$copy/requirements/install.sh" together $extras
    sh "$copy/requirements/install.sh" package
    sh "$copy/requirements/install.sh" bubblewrap
    version=$("$release/bin/econode" --version)
    trap 'rm -rf "$copy"' EXIT
    ln -sfn "$release" "$top/current"
    ln -sfn "$top/current/bin/econode" "$command"
    rm -rf "$top/client" "$top/econode"
    mv "$copy/client" "$copy/econode" "$copy/install.sh" "$top"
    remove_unused_releases
    echo "$version is installed as $command."
    echo "Try it alone: econode devnet. With a partner: econode up"
    echo "For Python programs, in a virtual environment: pip install $top/client"
    case ":$PATH:" in
    *":$HOME/.local/bin:"*) ;;
    *) echo "Add this line to your shell's profile: export PATH=\"\$HOME/.local/bin:\$PATH\"" ;;
    esac
}

if [ "${1:-}" = --uninstall ]; then
    uninstall
else
    install "$@"
fi
