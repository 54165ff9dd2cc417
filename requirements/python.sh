#!/bin/sh
# Prints the path of a Python that can run Econode, and downloads one if the system has none.
#
# PYTHON names the interpreter, and rules out a download. The download is made by the release of uv
# that uv.sha256 pins, which in turn pins the hash of each Python. For mirrors, set uv's own
# variables: UV_INSTALLER_GITHUB_BASE_URL and UV_PYTHON_INSTALL_MIRROR. PYTHON_DOWNLOADS names the
# folder to download into.
set -eu

DOWNLOADED_VERSION=3.14
REMEDY="Install Python 3.14 with venv, and name it: export PYTHON=/path/to/python3"
pins=$(dirname "$0")/uv.sha256
downloads=${PYTHON_DOWNLOADS:-$PWD/.python}

fail() {
    echo "setup: $1. $REMEDY" >&2
    exit 1
}

# Prints why the interpreter is unfit, or nothing if it is fit.
find_defect() {
    "$1" -I -c '
import os, sys

def find_defect():
    version = sys.version.split()[0]
    if not (3, 14) <= sys.version_info < (3, 16):
        return "is version " + version
    if sys.version_info[3] != "final":
        return "is the pre-release " + version
    if sys.version_info >= (3, 15) and (sys.platform, os.uname().machine) != ("linux", "x86_64"):
        return "is version %s, for which fastecdsa has no wheel on this machine" % version
    try:
        import ctypes, ensurepip, lzma, sqlite3, ssl, venv
    except ImportError as error:
        return "lacks the module %s" % error.name
    if sqlite3.sqlite_version_info < (3, 37, 0):
        return "has SQLite %s, which is older than 3.37" % sqlite3.sqlite_version
    return ""

print(find_defect())' 2>/dev/null || echo "does not start"
}

exit_with_first_fit() {
    for candidate; do
        if [ -z "$(find_defect "$candidate")" ]; then
            command -v "$candidate"
            exit 0
        fi
    done
}

fetch() {
    if command -v curl >/dev/null; then
        curl --fail --silent --show-error --location --retry 3 --output "$2" "$1"
    elif command -v wget >/dev/null; then
        wget -q -O "$2" "$1"
    elif command -v python3 >/dev/null; then
        python3 -I -c 'import sys, urllib.request
sys.tracebacklimit = 0
urllib.request.urlretrieve(*sys.argv[1:])' "$1" "$2"
    else
        fail "a download needs curl or wget, and neither is installed"
    fi
}

hash_input() {
    if command -v sha256sum >/dev/null; then
        sha256sum
    else
        shasum -a 256 # macOS
    fi
}

download_python() {
    case "$(uname -s) $(uname -m)" in
    "Darwin arm64") build=uv-aarch64-apple-darwin ;;
    "Darwin x86_64") build=uv-x86_64-apple-darwin ;;
    Linux*) build=uv-$(uname -m)-unknown-linux-musl ;;
    *) build=none ;;
    esac
    pin=$(grep -F "/$build." "$pins") || fail "there is no download for $(uname -sm)"
    site=${UV_INSTALLER_GITHUB_BASE_URL:-https://github.com}
    url=$site/astral-sh/uv/releases/download/${pin##* }
    mkdir -p "$downloads"
    # Not in /tmp, where programs may be forbidden to run.
    scratch=$(mktemp -d "$downloads/.uv-XXXXXX")
    trap 'rm -rf "$scratch"' EXIT
    trap 'exit 130' INT TERM HUP
    fetch "$url" "$scratch/uv.tar.gz" || fail "cannot download $url"
    digest=$(hash_input <"$scratch/uv.tar.gz")
    if [ "${digest%% *}" != "${pin%% *}" ]; then
        fail "expected the SHA-256 ${pin%% *} of $url, got ${digest%% *}"
    fi
    tar -xzf "$scratch/uv.tar.gz" -C "$scratch"
    UV_PYTHON_INSTALL_DIR=$downloads "$scratch/$build/uv" --directory "$scratch" --no-cache \
        --system-certs python install --no-bin --reinstall "$DOWNLOADED_VERSION" >&2 ||
        fail "uv cannot download Python $DOWNLOADED_VERSION"
}

if [ -n "${PYTHON:-}" ]; then
    exit_with_first_fit "$PYTHON"
    fail "no suitable $PYTHON found: it $(find_defect "$PYTHON")"
fi
# 3.14 comes first, since all extras have wheels for it.
exit_with_first_fit python3.14 "$downloads"/cpython-*/bin/python$DOWNLOADED_VERSION python3 python3.15
if [ "${UV_PYTHON_DOWNLOADS:-}" = never ]; then
    fail "python3 $(find_defect python3), and UV_PYTHON_DOWNLOADS forbids a download"
fi
echo "setup: python3 $(find_defect python3), so Python $DOWNLOADED_VERSION goes into $downloads" >&2
download_python
exit_with_first_fit "$downloads"/cpython-*/bin/python$DOWNLOADED_VERSION
fail "the downloaded Python does not run on this system"
