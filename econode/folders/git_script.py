"""The program that stands in for git in a run. `git_stand_in` writes the answers that it reads.

It is POSIX shell, since a seller or an image may have neither git nor Python. It answers only the
questions that it knows word for word. All others go to the real git, if there is one. That refuses
the stand-in's repository, and still serves other repositories and commands such as `git clone`.
"""

SCRIPT = rb"""#!/bin/sh
# Stands in for git. The history has stayed at home, and ../answers has what is known of the commit.
NL='
'
OTHER=99 # the exit code of `answer` for a question that it leaves to the real git

say() { printf '%s\n' "$1"; }
note() { true 2>/dev/null >>"$own/unanswered/$(case $1 in *[!a-z-]* | '') ;; *) say "$1" ;; esac)"; }

# Sets `staged`, `unstaged` and `lines`, which also count the tracked files that this run has changed.
read_changes() {
    [ -z "$may_be_clean" ] || note status
    # `mv`, `cp -p` and `chmod` leave a file's time of modification in the past.
    moved=$NL$(find "$folder" -name .git -prune -o -type f -cnewer "$start" ! -newer "$start" -print 2>/dev/null)$NL
    add() { lines="$lines $1 $below$2$NL" unstaged="$unstaged$below$2$NL"; }
    tracked() {
        [ "$1" != - ] || return 0
        file=$folder/$2
        if [ ! -e "$file" ]; then
            [ -z "$has_all_files" ] || add D "$2"
            return
        fi
        case $3$moved in
        !* | x!* | *"$NL$file$NL"*) ;;
        *) [ "$file" -nt "$own/tracked" ] || { [ -e "$start" ] && [ "$file" -nt "$start" ]; } || return 0 ;;
        esac
        sum=$({ printf 'blob %d\0' $(wc -c <"$file") && cat "$file"; } | $hasher) 2>/dev/null
        [ -x "$file" ] && mode=x || mode=
        [ "${sum%% *}$mode" = "$1${3%!}" ] || add M "$2"
    }
    . "$own/tracked"
}

abbreviate() {
    case $1 in '') say "$h" ;; *[!0-9]*) exit $OTHER ;; [0-3]) abbreviate 4 ;; *) printf "%.$1s\n" "$H" ;; esac
}

rev_parse() {
    style=
    for word; do
        case $word in
        --verify | --quiet | -q) continue ;;
        --short | --short=*) [ -z "$output" ] || exit $OTHER; style=$word && continue ;;
        --abbrev-ref | --symbolic-full-name) style=$word && continue ;;
        HEAD | @ | 'HEAD^{commit}' | 'HEAD^0')
            case $style:$word in
            :*) line=$H ;;
            --short:*) line=$h ;;
            --short=*) line=$(abbreviate "${style#*=}") || exit ;;
            *^*) exit $OTHER ;;
            --abbrev-ref:*) line=${reference#refs/heads/} ;;
            *) line=$reference ;;
            esac ;;
        --show-toplevel) line=$top ;;
        --show-prefix) line=${here#"$folder"}/ && line=$below${line#/} ;;
        --git-dir | --git-common-dir) [ "$here" = "$folder" ] && line=.git || line=$folder/.git ;;
        --absolute-git-dir) line=$folder/.git ;;
        --is-inside-work-tree) line=true ;;
        --is-bare-repository | --is-inside-git-dir) line=false ;;
        --is-shallow-repository) line=$is_shallow ;;
        *) exit $OTHER ;;
        esac
        output=$output$line$NL
    done
    printf %s "$output"
}

describe() {
    found=$annotated_tag always= long= mark= digits= exact= patterns=
    while [ $# != 0 ]; do
        case $1 in
        --tags) found=$any_tag ;;
        --always) always=1 ;;
        --long) long=1 ;;
        --exact-match) exact=1 ;;
        --dirty) mark=-dirty ;;
        --dirty=*) mark=${1#*=} ;;
        --abbrev=*) digits=${1#*=} ;;
        --match) patterns=$patterns$2$NL && shift ;;
        --match=*) patterns=$patterns${1#*=}$NL ;;
        HEAD | --broken) ;;
        *) exit $OTHER ;;
        esac
        shift
    done
    tag=${found%-*} && distance=${tag##*-} && tag=${tag%-*}
    # The nearest of all tags is also the nearest of those that match. Farther ones are unknown.
    if [ -n "$found" ] && [ -n "$patterns" ]; then
        matches=
        IFS=$NL
        for pattern in $patterns; do case $tag in $pattern) matches=1 ;; esac; done
        unset IFS
        [ -n "$matches" ] || exit $OTHER
    fi
    [ -z "$mark" ] || read_changes
    [ -n "$lines" ] || mark=
    if [ "$digits" = 0 ]; then id=$H; else id=$(abbreviate "$digits") || exit; fi
    if [ -z "$found" ] && [ -n "$always" ] && [ -z "$exact" ]; then
        say "$id$mark"
    elif [ -z "$found" ]; then
        say 'fatal: No names found, cannot describe anything.' >&2 && exit 128
    elif [ -n "$exact" ] && [ "$distance" != 0 ]; then
        say "fatal: no tag exactly matches '$H'" >&2 && exit 128
    elif [ "$digits" = 0 ] || [ "$distance$long" = 0 ]; then
        say "$tag$mark"
    else
        say "$tag-$distance-g$id$mark"
    fi
}

# $1 is the option without which the command would print more than one commit's fields.
show_fields() {
    needed=$1 format= end=$NL
    shift
    while [ $# != 0 ]; do
        case $1 in
        -1 | -n1 | --max-count=1) [ "$needed" != -1 ] || needed= ;;
        -n) [ "$2" = 1 ] || exit $OTHER; shift; [ "$needed" != -1 ] || needed= ;;
        -s | --no-patch | --quiet) [ "$needed" != -s ] || needed= ;;
        --format=format:* | --pretty=format:*) format=${1#*:} end= ;;
        --format=tformat:* | --pretty=tformat:*) format=${1#*:} ;;
        --format=*%* | --pretty=*%*) format=${1#*=} ;;
        HEAD | "$H" | -- | --no-show-signature | --no-color | --no-decorate) ;;
        *) exit $OTHER ;;
        esac
        shift
    done
    [ -z "$needed" ] && [ -n "$format" ] || exit $OTHER
    while [ "${format#*%}" != "$format" ]; do
        output=$output${format%%%*} format=${format#*%}
        case $format in
        n*) name=n ;;
        [Hh]*) name=${format%"${format#?}"} ;;
        [ac][tiIs]*) name=${format%"${format#??}"} ;;
        *) exit $OTHER ;;
        esac
        n=$NL && eval "output=\$output\$$name" && format=${format#"$name"}
    done
    printf %s "$output$format$end"
}

status() {
    is_short=
    for word; do
        case $word in
        --porcelain | --porcelain=v1) is_short=1 ;;
        -s | --short) [ "$here" = "$top" ] && is_short=1 ;;
        -uno | --untracked-files=no) untracked= skips_new=1 ;;
        -unormal | --untracked-files=normal) ;;
        *) exit $OTHER ;;
        esac
    done
    [ -n "$is_short" ] || exit $OTHER
    read_changes
    printf %s "$lines$untracked"
    # Only git itself could tell whether .gitignore names a file that this run has made.
    [ -n "$skips_new$lines$untracked" ] || [ ! -e "$start" ] ||
        [ -z "$(find "$folder" -name .git -prune -o -name __pycache__ -prune -o -type f -newer "$start" -print 2>&1)" ] ||
        note status
}

# A patch is unknown, unless it is empty.
compare() {
    side=unstaged style=
    for word; do
        case $word in
        --cached | --staged) side=staged ;;
        HEAD) [ $side = staged ] || side=both ;;
        --quiet | --name-only | --raw) style=$style$word ;;
        --exit-code | --stat | --shortstat) style=$style-patch ;;
        -- | --no-ext-diff | --no-color | --abbrev=40 | --full-index) ;;
        *) exit $OTHER ;;
        esac
    done
    [ $side = staged ] || read_changes
    case $side in staged) names=$staged ;; unstaged) names=$unstaged ;; *) names=$staged$unstaged ;; esac
    [ -n "$names" ] || exit 0
    case $style in
    *--quiet*) exit 1 ;;
    --name-only) printf %s "$names" | LC_ALL=C sort -u ;;
    --raw) # GitPython asks so whether the tree is dirty. Zeros are git's own sign for "not hashed"
        IFS=$NL
        for name in $names; do printf ':100644 100644 %040d %040d M\t%s\n' 0 0 "$name"; done ;;
    *) exit $OTHER ;;
    esac
}

# MLflow asks whether its script's folder is ignored. Nothing that holds a tracked file is.
check_ignore() {
    [ "$1" != -- ] || shift
    [ $# = 1 ] || exit $OTHER
    case $1 in /*) asked=$1 ;; *) asked=$here/$1 ;; esac
    asked=${asked%/.}
    [ "${asked%/}" != "$top" ] || exit 1
    tracked() { case $folder/$2/ in "${asked%/}"/*) exit 1 ;; esac; }
    . "$own/tracked"
    IFS=$NL
    for line in $untracked; do [ "$top/${line#???}" != "${asked%/}/" ] || exit 1; done
    exit $OTHER
}

answer() (
    set -f
    given=$GIT_DIR output= skips_new= start=/run/container/start
    while :; do
        case $1 in
        -C) CDPATH= cd -P -- "${2:-.}" 2>/dev/null || exit $OTHER; shift ;;
        -c) case $2 in core.abbrev* | status.*) is_unusual=1 ;; esac; shift ;;
        --git-dir) given=$2 && shift ;;
        --git-dir=*) given=${1#*=} ;;
        --no-pager | -P | --no-optional-locks) ;;
        *) break ;;
        esac
        shift || exit $OTHER
    done
    here=$(pwd -P) && folder=$here
    if [ -n "$given" ]; then
        folder=$(CDPATH= cd -P -- "$given/.." 2>/dev/null && pwd) && [ "$given" -ef "$folder/.git" ] || exit $OTHER
    fi
    until [ -e "$folder/.git" ] || [ -z "$folder" ]; do folder=${folder%/*}; done
    own=$folder/.git/econode
    [ -f "$own/answers" ] && [ -z "$is_unusual" ] || exit $OTHER
    . "$own/answers"
    branch=${reference#refs/heads/} && [ "$branch" != HEAD ] || branch=
    command=$1
    shift || exit $OTHER
    case $command in
    rev-parse) rev_parse "$@" ;;
    describe) describe "$@" ;;
    log) show_fields -1 "$@" ;;
    show) show_fields -s "$@" ;;
    status) status "$@" ;;
    diff | diff-files) compare "$@" ;;
    diff-index) case " $* " in *' --quiet '* | *' --name-only '*) compare "$@" ;; *) exit $OTHER ;; esac ;;
    check-ignore) check_ignore "$@" ;;
    *) answer_plainly "$command $*" ;;
    esac
)

answer_plainly() {
    case $1 in
    'branch --show-current') [ -z "$branch" ] || say "$branch" ;;
    'symbolic-ref HEAD' | 'symbolic-ref -q HEAD' | 'symbolic-ref --quiet HEAD') [ -n "$branch" ] && say "$reference" ;;
    'symbolic-ref --short HEAD' | 'symbolic-ref --short -q HEAD' | 'symbolic-ref -q --short HEAD') [ -n "$branch" ] && say "$branch" ;;
    'rev-list --count HEAD' | 'rev-list HEAD --count') say "$count" ;;
    'rev-list HEAD') # setuptools_scm and `wc -l` only count these lines. Other readers see a failure
        say "$H"
        while [ $((count -= 1)) != 0 ]; do say '(withheld)'; done
        exit $OTHER ;;
    'config remote.origin.url' | 'config --get remote.origin.url' | 'config --local remote.origin.url' | 'remote get-url origin')
        [ -n "$has_origin" ] || exit 1
        [ -n "$origin" ] || exit $OTHER
        say "$origin" ;;
    'update-index -q --refresh' | 'update-index --refresh -q') ;;
    'submodule update --init' | 'submodule update --init --recursive' | 'submodule update --recursive --init')
        [ -n "$has_all_submodules" ] || exit $OTHER ;;
    'cat-file --batch-check')
        while read -r name; do
            case $name in HEAD | "$H") say "$H commit $size" ;; *) note cat-file; exit 128 ;; esac
        done ;;
    *) exit $OTHER ;;
    esac
}

is_unusual=
answer "$@"
code=$?
[ $code = $OTHER ] || exit $code

real=
IFS=:
for directory in $PATH; do
    case $directory in */.git/econode/bin) continue ;; esac
    [ -n "$real" ] || [ ! -x "$directory/git" ] || real=$directory/git
done
unset IFS

# Find the command's name, and the repository that it is about.
folder=$(pwd -P) command= skips=
for word; do
    case $skips:$word in
    -C:*) folder=$(CDPATH= cd -P -- "$folder" && cd -P -- "$word" 2>/dev/null && pwd) skips= ;;
    --git-dir:*) folder=$(CDPATH= cd -P -- "$word/.." 2>/dev/null && pwd) skips= ;;
    ?*:*) skips= ;;
    :-C | :-c | :--git-dir | :--work-tree) skips=$word ;;
    :--version) command=version && break ;;
    :-*) ;;
    *) command=$word && break ;;
    esac
done
until [ -e "$folder/.git" ] || [ -z "$folder" ]; do folder=${folder%/*}; done
own=$folder/.git/econode
if [ -z "$real" ] && [ "$command" = version ]; then
    . "${0%/*}/../answers" && say "$git_version"
    exit
elif [ ! -f "$own/answers" ]; then
    [ -z "$real" ] || exec "$real" "$@"
    say 'sh: git: not found' >&2
    exit 127
elif [ -n "$real" ]; then
    case "$command $*" in
    version\ * | clone\ * | help\ * | ls-remote\ * | config\ *--global* | config\ *--system*) exec "$real" "$@" ;;
    esac
    "$real" "$@"
    code=$?
    [ $code != 0 ] || exit 0
    [ "$command $code" != 'diff 1' ] || exit 1 # it has compared two files outside the repository
    case "$command $*" in diff\ *--no-index* | apply\ * | merge-file\ *) exit $code ;; esac
fi
note "$command"
say "fatal: only the commit is known here, so git $command has no answer. A line !.git in .econodeignore sends the history" >&2
exit 128
"""
