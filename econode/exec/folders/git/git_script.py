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

# Leaves a question about the files to the real git, if an option may have changed its answer.
require_work_tree() { [ -z "$is_tuned$is_displaced" ] || exit $OTHER; }

# Sets `staged`, `unstaged` and `lines`, which also count the tracked files that this run has changed.
# A file that has changed on both sides of the index may equal the commit's: that sets `may_cancel`.
read_changes() {
    require_work_tree
    [ -z "$may_be_clean" ] || note status
    # `mv`, `cp -p` and `chmod` leave a file's time of modification in the past.
    moved=$NL$(find "$folder" -name .git -prune -o -type f -cnewer "$start" ! -newer "$start" -print 2>/dev/null)$NL
    find_change() {
        file=$folder/$2
        if [ ! -e "$file" ] && [ ! -h "$file" ]; then
            [ -z "$has_all_files" ] || letters=${letters%?}D
            return
        fi
        [ "$1" != - ] || return 0
        case $3$moved in
        !* | x!* | *"$NL$file$NL"*) ;;
        *) [ "$file" -nt "$own/tracked" ] || { [ -e "$start" ] && [ "$file" -nt "$start" ]; } || return 0 ;;
        esac
        sum=$({ printf 'blob %d\0' $(wc -c <"$file") && cat "$file"; } | $hasher) 2>/dev/null
        [ -x "$file" ] && mode=x || mode=
        [ "${sum%% *}$mode" = "$1${3%!}" ] || letters=${letters%?}M
    }
    tracked() {
        letters=${4:-  }
        [ -z "$2" ] || [ "$side" = staged ] || find_change "$@"
        [ "$letters" != '  ' ] || return 0
        lines=$lines$letters\ ${5:-$below$2}$NL name=${6:-$below$2}$NL
        case $letters in ' '?) ;; *) staged=$staged$name ;; esac
        case $letters in ?' ') ;; *) unstaged=$unstaged$name ;; esac
        case $letters in ' '? | ?' ' | AM) both=$both$name ;; *) may_cancel=1 ;; esac
    }
    . "$own/tracked"
}

# git lengthens an id until no other object has it.
abbreviate() {
    case $1 in '' | *[!0-9]* | 0?* | ???*) exit $OTHER ;; esac
    if [ "$1" -lt ${#shortest} ]; then say "$shortest"; else printf "%.$1s\n" "$H"; fi
}

# Sets `line`. Whatever their order, --abbrev-ref wins over --symbolic-full-name, and that over --short.
name_revision() {
    case $style:$1 in
    :*) line=$id ;;
    *^*) exit $OTHER ;;
    *--abbrev-ref*) line=$abbreviated ;;
    *) line=$reference ;;
    esac
}

# Sets `line` to a place. A run whose project is a subfolder may lack the repository's top.
name_place() {
    [ -z "$is_displaced" ] || exit $OTHER
    up= rest=$prefix
    while [ -n "$rest" ]; do up=../$up rest=${rest#*/}; done
    case $1 in
    --show-prefix) line=$prefix && return ;;
    --show-cdup) line=$up ;;
    --show-toplevel) line=$top ;;
    --git-dir) [ -z "$prefix" ] && line=${given:-.git} || line=$top/.git ;;
    --git-common-dir) line=${given:-$up.git} ;;
    --absolute-git-dir) line=$top/.git ;;
    esac
    [ -e "$top/.git" ] || exit $OTHER
}

rev_parse() {
    style= id=$H verifies= verified=
    for word; do
        case $word in
        --quiet | -q) continue ;;
        --verify) verifies=1 && continue ;;
        --short) verifies=1 id=$h && continue ;;
        --short=*) id=$(abbreviate "${word#*=}") || exit; verifies=1 && continue ;;
        --abbrev-ref | --symbolic-full-name) style=$style$word && continue ;;
        HEAD | @ | 'HEAD^{commit}' | 'HEAD^0')
            [ -z "$verified" ] || exit $OTHER
            [ -z "$verifies" ] || { verified=$word && continue; }
            name_revision "$word" ;;
        --show-toplevel | --show-prefix | --show-cdup | --git-dir | --git-common-dir | --absolute-git-dir) name_place "$word" ;;
        --is-inside-work-tree) line=true ;;
        --is-bare-repository | --is-inside-git-dir) line=false ;;
        --is-shallow-repository) line=$is_shallow ;;
        *) exit $OTHER ;;
        esac
        output=$output$line$NL
    done
    if [ -n "$verifies" ]; then # git wants exactly one revision, and prints it last
        [ -n "$verified" ] || exit $OTHER
        name_revision "$verified"
        output=$output$line$NL
    fi
    printf %s "$output"
}

# Whether $1 matches one of the lines of $2.
matches() {
    IFS=$NL
    for pattern in $2; do case $1 in $pattern) return 0 ;; esac; done
    return 1
}

# Sets `found` to TAG-DISTANCE, or to nothing if no tag fits. commit_tags.py describes the lines of $tags.
find_tag() {
    case $patterns$excluded in *'[^'*) exit $OTHER ;; esac # not every shell reads that as git does
    IFS=$NL
    for entry in $tags; do
        found=${entry#* }
        case ${entry%% *} in
        :next)
            [ -n "$found" ] || return 0
            matches "${found%-*}" "${patterns:-*}" && ! matches "${found%-*}" "$excluded" && return ;;
        "${patterns%"$NL"}") [ -n "$found" ] && matches "${found%-*}" "$excluded" || return 0 ;;
        esac
    done
    exit $OTHER
}

describe() {
    tags=$annotated_tags always= long= mark= has_mark= digits=${#h} exact= patterns= excluded= has_head=
    while [ $# != 0 ]; do
        case $1 in
        --tags) tags=$all_tags ;;
        --always) always=1 ;;
        --long) long=1 ;;
        --exact-match) exact=1 ;;
        --dirty) mark=-dirty has_mark=1 ;;
        --dirty=*) mark=${1#*=} has_mark=1 ;;
        --broken) [ -n "$has_mark" ] || mark=-dirty has_mark=1 ;;
        --abbrev=*) digits=${1#*=} ;;
        --match) [ $# != 1 ] || exit $OTHER; patterns=$patterns$2$NL && shift ;;
        --match=*) patterns=$patterns${1#*=}$NL ;;
        --exclude) [ $# != 1 ] || exit $OTHER; excluded=$excluded$2$NL && shift ;;
        --exclude=*) excluded=$excluded${1#*=}$NL ;;
        HEAD) has_head=1$has_head ;;
        *) exit $OTHER ;;
        esac
        shift
    done
    case $has_head$has_mark:$long:$digits in 11* | *:1:0) exit $OTHER ;; esac # git refuses these
    find_tag
    unset IFS
    tag=${found%-*} distance=${found##*-}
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

# Lists the tracked files that have come along.
list_files() {
    require_work_tree
    list=index is_raw= cut=$prefix must_match= paths= is_path= exported= has_stage=
    for word; do
        case $is_path$word in
        -z) is_raw=1 ;;
        -s | --stage) has_stage=1 ;;
        -c | --cached | --exclude-standard) ;;
        --full-name) cut= ;;
        --error-unmatch) must_match=1 ;;
        --recurse-submodules) list=recursive ;;
        --) is_path=1 ;;
        -*) exit $OTHER ;;
        *)
            case $word in ':(exclude,attr:export-ignore)') exported=-exported && continue ;; esac
            word=${word#"$here"/}
            case /${word#./}/ in /:* | //* | *//?* | */../* | /?*/./* | *\\* | *'[^'* | *"$NL"*) exit $OTHER ;; esac
            paths=$paths${word#./}$NL ;;
        esac
    done
    case $list$must_match$has_stage in recursive1*) exit $OTHER ;; esac
    [ -z "$exported" ] || [ "$must_match$prefix:$paths" = ":.$NL" ] || exit $OTHER
    list=$list$exported
    [ -f "$own/$list" ] || exit $OTHER
    [ -n "$is_raw" ] || case $cut in *[!\ -~]* | *[\"\\]*) exit $OTHER ;; esac
    IFS=$NL
    is_named() {
        for path in $2; do
            case $1 in "$prefix${path%/}"/* | "$prefix$path" | "$prefix"$path) return 0 ;; esac
            [ "$path" != . ] || case $1 in "$prefix"*) return 0 ;; esac
            [ "$1/" != "$prefix$path" ] || [ ! -d "$top/$1" ] || return 0
        done
        return 1
    }
    is_here() { [ -n "$has_all_files" ] || [ -e "$folder/${1#"$below"}" ]; }
    # A path without a match may name a file that has stayed at home.
    for wanted in ${must_match:+$paths}; do
        (listed() { ! is_named "$1" "$wanted" || exit 0; } && . "$own/$list"; exit 1) && continue
        [ "$wanted$NL" = "$paths" ] && [ -f "$wanted" ] || exit $OTHER
        say "error: pathspec '$wanted' did not match any file(s) known to git" >&2 && exit 1
    done
    # An edited file's hash in the index stays at home. setuptools_scm reads only the modes, and gets zeros.
    if [ -n "$has_stage" ] && [ -z "$exported" ]; then
        listed() { [ -n "$4" ] || ! is_named "$1" "${paths:-.}" || exit $OTHER; }
        . "$own/$list"
    fi
    zeros=$(printf "%0${#H}d" 0)
    listed() {
        is_named "$1" "${paths:-.}" && is_here "$1" || return 0
        [ -z "$has_stage" ] || printf '%s %s 0\t' "$3" "${4:-$zeros}"
        case $is_raw:$2 in
        1:*) printf '%s\0' "${1#"$cut"}" ;;
        :) say "${1#"$cut"}" ;;
        *) say "\"${2#\""$cut"}" ;;
        esac
    }
    . "$own/$list"
}

# setuptools_scm asks which folders `git archive` would leave out.
check_folders() {
    require_work_tree
    [ -z "$prefix" ] && names=$(tr '\0\n' '\n\r') || exit $OTHER
    . "$own/attributes"
    IFS=$NL
    for name in $names; do
        case $name in */) ;; *) exit $OTHER ;; esac
        case $NL$attributes in *"$NL$name/"*) ;; *) exit $OTHER ;; esac
    done
    for name in $names; do
        case $NL$attributes in
        *"$NL$name/unspecified$NL"*) value=unspecified ;;
        *) value=$NL$attributes && value=${value#*"$NL$name/"} && value=${value%%"$NL"*} ;;
        esac
        printf '%s\0export-ignore\0%s\0' "$name" "$value"
    done
}

# setuptools_scm before release 10 reads the names in an archive whose prefix is the top's own path.
# An edited file has its present content, since the commit's has stayed at home.
pack_files() {
    require_work_tree
    [ -z "$prefix" ] && [ -f "$own/archived" ] && tar --version >/dev/null 2>&1 || exit $OTHER
    listed() { [ ! -e "$top/$1" ] && [ ! -h "$top/$1" ] || printf '%s\0' "$top/$1"; }
    { printf '%s\0' "$top" && . "$own/archived"; } | tar -cPf - --no-recursion --null -T - || exit $OTHER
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
        --format=tformat:* | --pretty=tformat:*) format=${1#*:} end=$NL ;;
        --format=*%* | --pretty=*%*) format=${1#*=} end=$NL ;;
        --) [ $# = 1 ] || exit $OTHER ;;
        HEAD | "$H" | --no-show-signature | --no-color | --no-decorate) ;;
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
        -s | --short) [ -z "$prefix" ] || exit $OTHER; is_short=1 ;;
        -uno | --untracked-files=no) skips_new=1 ;;
        -unormal | --untracked-files=normal) [ -z "$has_untracked_setting" ] || exit $OTHER; skips_new= ;;
        *) exit $OTHER ;;
        esac
    done
    [ -n "$is_short" ] || exit $OTHER
    read_changes
    [ -z "$skips_new" ] || untracked=
    printf %s "$lines$untracked"
    # Only git itself could tell whether .gitignore names a file that this run has made.
    [ -n "$skips_new$lines$untracked" ] || [ ! -e "$start" ] ||
        [ -z "$(find "$folder" -name .git -prune -o -name __pycache__ -prune -o -type f -newer "$start" -print 2>&1)" ] ||
        note status
}

# A patch is unknown, unless it is empty.
compare() {
    side=unstaged style= has_head= is_path= spelling=
    for word; do
        case $is_path$word in
        --cached | --staged) side=staged ;;
        HEAD) [ -z "$has_head" ] || exit $OTHER; has_head=1; [ $side = staged ] || side=both ;;
        --quiet | --name-only | --raw) style=$style$word ;;
        --exit-code | --stat | --shortstat) style=$style-patch ;;
        --abbrev=40 | --full-index) spelling=$spelling$word ;;
        --) is_path=1 ;;
        --no-ext-diff | --no-color) ;;
        *) exit $OTHER ;;
        esac
    done
    case $command:$side:$has_head in diff:* | diff-files:unstaged: | diff-index:*:1) ;; *) exit $OTHER ;; esac
    read_changes
    case $side in staged) names=$staged ;; unstaged) names=$unstaged ;; *) names=$both ;; esac
    case $side$may_cancel:${names:+1}$style in both1:1*--quiet*) ;; both1:*) exit $OTHER ;; esac
    [ -n "$names" ] || exit 0
    case $style:$spelling in
    *--quiet*) exit 1 ;;
    --name-only:*)
        # Only `git diff` joins the halves of a rename, and it may find others in the work tree.
        case $command:$side:$has_renames in *: | *:unstaged:1 | diff:staged:1) ;; *) exit $OTHER ;; esac
        printf %s "$names" ;;
    --raw:--abbrev=40--full-index) # GitPython asks so whether the tree is dirty. Zeros are git's own sign for "not hashed"
        IFS=$NL
        for name in $names; do printf ':100644 100644 %040d %040d M\t%s\n' 0 0 "$name"; done ;;
    *) exit $OTHER ;;
    esac
}

# MLflow asks whether its script's folder is ignored. Nothing that holds a tracked file is.
check_ignore() {
    require_work_tree
    [ "$1" != -- ] || shift
    [ $# = 1 ] && [ -n "$1" ] || exit $OTHER
    case $1 in /*) asked=$1 ;; *) asked=$here/$1 ;; esac
    asked=${asked%/.}
    [ "${asked%/}" != "$top" ] || exit 1
    tracked() { [ -z "$2" ] || case $folder/$2/ in "${asked%/}"/*) exit 1 ;; esac; }
    . "$own/tracked"
    IFS=$NL
    for line in $untracked; do [ "$top/${line#???}" != "${asked%/}/" ] || exit 1; done
    exit $OTHER
}

answer() (
    set -f
    LC_ALL=C given=$GIT_DIR output= skips_new= start=/run/container/start
    lines= staged= unstaged= both= may_cancel= side= is_displaced=
    is_tuned=$GIT_INDEX_FILE$GIT_LITERAL_PATHSPECS$GIT_GLOB_PATHSPECS$GIT_NOGLOB_PATHSPECS$GIT_ICASE_PATHSPECS
    while :; do
        case $1 in
        -C) CDPATH= cd -P -- "${2:-.}" 2>/dev/null || exit $OTHER; shift ;;
        -c)
            case $2 in
            core.[aA]bbrev* | core.[wW]arn* | remote.* | url.*) exit $OTHER ;;
            log.* | safe.* | user.* | gc.* | advice.* | protocol.* | core.fsmonitor* | core.pager=* | color.*=false | color.*=never) ;;
            *) is_tuned=1 ;;
            esac
            shift ;;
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
    [ -f "$folder/.git/econode/answers" ] || exit $OTHER
    case $here/ in "$folder"/.git/*) exit $OTHER ;; esac
    . "$folder/.git/econode/answers"
    prefix=${here#"$folder"}/ && prefix=${prefix#/}
    # With --git-dir, git takes the current folder for the top.
    [ -z "$given" ] || [ "$here" = "$folder" ] || is_displaced=1
    [ -z "$GIT_WORK_TREE" ] || [ "$GIT_WORK_TREE" -ef "$top" ] || is_displaced=1
    if [ -h "$folder/.git/econode" ]; then # the top's .git leads to that of the project, in a subfolder
        folder=$folder/${below%/}
    else
        prefix=$below$prefix
    fi
    own=$folder/.git/econode
    branch=${reference#refs/heads/} && [ "$branch" != HEAD ] || branch=
    command=$1
    shift || exit $OTHER
    case $command in
    rev-parse) rev_parse "$@" ;;
    describe) describe "$@" ;;
    log) show_fields -1 "$@" ;;
    show) show_fields -s "$@" ;;
    status) status "$@" ;;
    ls-files) list_files "$@" ;;
    diff | diff-files) compare "$@" ;;
    diff-index) case " $* " in *' --quiet '* | *' --name-only '*) compare "$@" ;; *) exit $OTHER ;; esac ;;
    check-ignore) check_ignore "$@" ;;
    *) answer_plainly "$command $*" ;;
    esac
)

answer_plainly() {
    case $1 in
    'branch --show-current') [ -z "$branch" ] || say "$branch" ;;
    'symbolic-ref HEAD' | 'symbolic-ref --short HEAD')
        [ -n "$branch" ] || { say 'fatal: ref HEAD is not a symbolic ref' >&2 && exit 128; }
        answer_plainly "${1% HEAD} -q HEAD" ;;
    'symbolic-ref -q HEAD' | 'symbolic-ref --quiet HEAD') [ -n "$branch" ] && say "$reference" ;;
    'symbolic-ref --short -q HEAD' | 'symbolic-ref -q --short HEAD') [ -n "$branch" ] && say "$short_branch" ;;
    'rev-list --count HEAD' | 'rev-list HEAD --count') say "$count" ;;
    'rev-list HEAD') # setuptools_scm and `wc -l` only count these lines. Other readers see a failure
        say "$H"
        while [ $((count -= 1)) != 0 ]; do say '(withheld)'; done
        exit $OTHER ;;
    'config remote.origin.url' | 'config --get remote.origin.url' | 'config --local remote.origin.url')
        [ -n "$has_origin" ] || exit 1
        [ -n "$origin" ] || exit $OTHER
        say "$origin" ;;
    'remote get-url origin')
        [ -n "$has_origin" ] || { say "error: No such remote 'origin'" >&2 && exit 2; }
        [ -n "$fetch_url" ] || exit $OTHER
        say "$fetch_url" ;;
    'check-attr -z --stdin export-ignore') check_folders ;;
    "archive --prefix $top/ HEAD") pack_files ;;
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
