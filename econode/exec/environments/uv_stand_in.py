"""A script that takes uv's place at a seller, for Makefiles and scripts that call `uv run`.

The environment there is complete and read-only, so there is nothing to synchronise. Whatever could
ask for another environment goes to the seller's own uv, or fails.
"""

SCRIPT = r"""#!/bin/sh
run_in_place() {
    verb=$1
    shift
    while :; do
        case ${1:-} in
        -q | --quiet | --frozen | --locked | --no-sync | --offline | --active | --) shift ;;
        *) break ;;
        esac
    done
    case $verb:${1:-} in
    sync:) exit 0 ;;
    run:-m) exec python "$@" ;;
    run:-* | run:) ;;
    run:*.py) grep -qs '^# /// script' "$1" || exec python "$@" ;;
    run:*) exec "$@" ;;
    esac
}
project=$PWD
while [ -n "$project" ] && [ ! -e "$project/pyproject.toml" ]; do project=${project%/*}; done
if [ $# != 0 ] && { [ -z "$project" ] || [ "$project/.venv" = "$VIRTUAL_ENV" ]; }; then
    run_in_place "$@"
fi
for uv in /run/tools/bin/uv /usr/local/bin/uv /usr/bin/uv; do
    [ -x $uv ] && exec $uv "$@"
done
echo "econode: 'uv $*' needs uv itself; put it first, as in: econode exec -- uv run ..." >&2
exit 2
"""
