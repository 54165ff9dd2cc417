#!/bin/sh
# The entry point of a peer of compose.yaml. Arguments, as of `docker compose run`, go to `econode`.
set -eu
[ $# = 0 ] || exec econode "$@"

# Only the first start chooses what the peer offers, so that `econode share off` lasts.
if [ ! -e "$ECONODE_HOME/share.asked" ]; then
    [ -e "$ECONODE_HOME/config.toml" ] || econode init --json >/dev/null
    econode name set "$(uname -n)" >/dev/null
    econode config offer file-stats >/dev/null
    set -- --share
fi
exec econode up "$@"
