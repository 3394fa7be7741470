# Remembers which parts of `.ci/run --full` have passed on which commit, so that an interrupted run continues. Sourced by `.ci/run`.

# A line for each pass: the part, the commit, the date and the seconds.
ledger="$cache/passed-parts"
manual_paths=(':!*.md' ':!docs/images' ':!docs/performance.json')

# Prints the commit that is checked out, or nothing if any file differs from that commit.
clean_commit() {
    if [[ -z "$(git status --porcelain)" ]]; then
        git rev-parse --short=8 HEAD
    fi
}

# record_pass PART COMMIT SECONDS: COMMIT is what `clean_commit` printed when the part began.
record_pass() {
    if [[ -z "$2" || "$2" != "$(clean_commit)" ]]; then
        echo "ci: the part $1 has passed, but is not recorded, because files had uncommitted changes or changed during the run"
        return
    fi
    mkdir -p "$(dirname "$ledger")"
    echo "$1 $2 $(date +%F) $3" >>"$ledger"
}

# is_current PART COMMIT: whether all files that the part checks are as in that commit.
is_current() {
    local paths=(.)
    if [[ " ${manual_parts[*]} " != *" $1 "* ]]; then
        paths+=("${manual_paths[@]}")
    fi
    git diff --quiet "$2" -- "${paths[@]}" 2>/dev/null && [[ -z "$(git ls-files --others --exclude-standard -- "${paths[@]}")" ]]
}

# passes PART: prints the commit, the date and the seconds of each pass, the newest first.
passes() {
    if [[ -f "$ledger" ]]; then
        sed -n "s/^$1 //p" "$ledger" | tac
    fi
}

# current_pass PART: prints the newest pass that holds for today's files. Fails if there is none.
current_pass() {
    local commit rest
    while read -r commit rest; do
        if is_current "$1" "$commit"; then
            echo "$commit $rest"
            return
        fi
    done < <(passes "$1")
    return 1
}

has_passed() {
    current_pass "$1" >/dev/null
}

# print_status PART...: fails unless every part has passed.
print_status() {
    local part pass commit date seconds status=0
    for part in "$@"; do
        if pass="$(current_pass "$part")"; then
            read -r commit date seconds <<<"$pass"
            printf 'ci: %-12s passed on %s (%s, %d s)\n' "$part" "$commit" "$date" "$seconds"
        else
            read -r commit _ <<<"$(passes "$part")"
            printf 'ci: %-12s TO RUN%s\n' "$part" "${commit:+: files have changed since it passed on $commit}"
            status=1
        fi
    done
    return "$status"
}
