# Remembers on which files each part has passed. The files are those in the index of the current repository. Sourced by `.ci/run`.

# A line for each run of a part: the part, the digest of its files, the outcome, the commit, the date and the seconds.
ledger="$cache/outcomes"
# From the lowest to the highest. A pass counts for its own level and for the lower ones.
levels=(change full release)
parts=()
declare -A first_level paths

# part NAME LEVEL PATHSPEC...: declares the function `part_NAME` as a part of this level and the higher ones, which checks these paths.
# A part of the level `always` belongs to all levels, and plain `.ci/run` runs it even if it has passed on these files.
part() {
    parts+=("$1")
    first_level[$1]="$2"
    paths[$1]="${*:3}"
}

is_in_level() {
    case "${first_level[$1]} $level" in
    "full change" | "release change" | "release full") return 1 ;;
    esac
}

# digest PART LEVEL: changes with the content of any file that the part checks at that level.
digest() {
    local own pathspecs
    read -ra own <<<"${paths[$1]}"
    case "${first_level[$1]} $2" in
    *" release") pathspecs=(.) ;;
    "change full") pathspecs=("${own[@]}" src) ;;
    *) pathspecs=("${own[@]}") ;;
    esac
    {
        echo "$2 $(rustc --version)"
        git ls-files --stage -- "${pathspecs[@]}" "${common_paths[@]}"
    } | git hash-object --stdin
}

# record PART OUTCOME SECONDS: any outcome but `passed` cancels the earlier passes on these files, at all levels.
record() {
    local commit counted
    commit="$(git rev-parse --short=8 HEAD)$(git diff --cached --quiet || echo +changes)"
    mkdir -p "$(dirname "$ledger")"
    for counted in "${levels[@]}"; do
        echo "$1 $(digest "$1" "$counted") $2 $commit $(date +%F) $3" >>"$ledger"
        # The parts that always run are the same at every level.
        if [[ "$2 $counted" == "passed $level" && "${first_level[$1]}" != always ]]; then
            break
        fi
    done
}

# last_run PART: prints the outcome and the rest of the newest line for today's files, if there is one.
last_run() {
    grep -s "^$1 $(digest "$1" "$level") " "$ledger" | tail -n 1 | cut -d' ' -f3- || true
}

is_due() {
    [[ "${first_level[$1]} $level" == "always change" || "$(last_run "$1")" != "passed "* ]]
}

# print_status PART...: fails unless every part has passed.
print_status() {
    local part outcome commit date seconds status=0
    for part in "$@"; do
        read -r outcome commit date seconds <<<"$(last_run "$part")"
        printf 'ci: %-12s ' "$part"
        case "$outcome" in
        passed) echo "passed on $commit ($date, $seconds s)" ;;
        failed) echo "TO RUN: it failed on these files" ;;
        skipped) echo "TO RUN: it passed on these files, but skipped a test" ;;
        *) echo "TO RUN" ;;
        esac
        [[ "$outcome" == passed ]] || status=1
    done
    return "$status"
}
