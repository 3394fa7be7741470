# Remembers on which files each part has passed. The files are those in the index of the current repository. Sourced by `.ci/run`.

# A line for each pass: the part, the digest of its files, the commit, the date and the seconds.
ledger="$cache/passes"
# From the lowest to the highest. A pass counts for its own level and for the lower ones.
levels=(change full release)
parts=()
declare -A first_level paths

# part NAME LEVEL PATHSPEC...: declares the function `part_NAME` as a part of this level and the higher ones, which checks these paths.
# The level `always` is `change`, whatever has passed.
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

# record_pass PART SECONDS
record_pass() {
    local commit counted
    commit="$(git rev-parse --short=8 HEAD)$(git diff --cached --quiet || echo +changes)"
    mkdir -p "$(dirname "$ledger")"
    for counted in "${levels[@]}"; do
        echo "$1 $(digest "$1" "$counted") $commit $(date +%F) $2" >>"$ledger"
        # The parts that always run are the same at every level.
        if [[ "$counted" == "$level" && "${first_level[$1]}" != always ]]; then
            break
        fi
    done
}

# current_pass PART: prints the newest pass that holds for today's files. Fails if there is none.
current_pass() {
    grep -s "^$1 $(digest "$1" "$level") " "$ledger" | tail -n 1 | grep .
}

is_due() {
    [[ "${first_level[$1]} $level" == "always change" ]] || ! current_pass "$1" >/dev/null
}

# print_status PART...: fails unless every part has passed.
print_status() {
    local part pass commit date seconds status=0
    for part in "$@"; do
        if pass="$(current_pass "$part")"; then
            read -r _ _ commit date seconds <<<"$pass"
            printf 'ci: %-12s passed on %s (%s, %d s)\n' "$part" "$commit" "$date" "$seconds"
        else
            printf 'ci: %-12s TO RUN\n' "$part"
            status=1
        fi
    done
    return "$status"
}
