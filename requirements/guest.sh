#!/bin/sh
# Build the Python that runs scripts, node/scripts/guest/python.wasm.xz, and print its digest, which
# belongs into node/scripts/python.py. Then `python -m node.scripts.known` prints the answers that
# belong into node/scripts/known.py. Two builds differ in Python's hash seed, so each is another
# capability: build it only to change it. Bring THIRD-PARTY-NOTICES.txt up to date with it.
# Needs xz, and binaryen 121 or later.
set -eu
cd "$(dirname "$0")"
command -v wasm-merge >/dev/null || { echo "guest: install binaryen 121 or later" >&2; exit 2; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT INT TERM
"${PYTHON:-python3}" -m venv "$work/venv"
"$work/venv/bin/pip" install -qq --disable-pip-version-check --no-deps --require-hashes \
    --only-binary :all: -r requirements-guest.lock

cd ../node/scripts/guest
mkdir "$work/source"
cp guest.py library.py "$work/source"
VIRTUAL_ENV=$work/venv "$work/venv/bin/componentize-py" -q -d guest.wit -w script \
    componentize guest -p "$work/source" -o "$work/component.wasm"
"$work/venv/bin/python" link.py "$work/component.wasm" "$work/python.wasm"
sha256sum "$work/python.wasm" | cut -d ' ' -f 1
xz -9e -c "$work/python.wasm" >python.wasm.xz
