# Runs parts and their steps, and reports on them. Each part has a folder in `$logs`. Sourced by `.ci/run`.

# step NAME COMMAND...: runs a command, and records its wall and CPU time. If it fails, the part fails, but goes on.
step() {
    local name="$1" TIMEFORMAT="%0R %0U %0S" status wall user system
    shift
    echo "ci: == $part: $name"
    # Not in a condition, where Bash would ignore failures inside a function.
    set +e
    { time (set -e && "$@" 2>&1 | tee -a "$logs/$part/output"); } 2>"$logs/$part/time"
    status=$?
    set -e
    read -r wall user system <"$logs/$part/time"
    if ((status != 0)); then
        echo "$part: $name" >>"$logs/$part/failures"
        name="$name: FAILED"
    fi
    printf 'ci: %6d %6d  %s\n' "$wall" "$((user + system))" "$part: $name" | tee -a "$logs/times"
    last_status="$status"
}

# need NAME COMMAND...: a step without which the part ends. Parts that need the same step share one run of it.
need() {
    local outcome="$logs/need.${1//[^a-zA-Z0-9]/-}"
    {
        flock 8
        if [[ ! -s "$outcome" ]]; then
            step "$@" 8>&-
            echo "$last_status" >&8
        fi
    } 8>>"$outcome"
    if [[ "$(<"$outcome")" != 0 ]]; then
        echo "$part: not run without the step '$1'" >>"$logs/$part/failures"
        exit
    fi
}

# skips FILE...: prints the tests that have not run.
skips() {
    grep -sahoE '(^|\s|[.])SKIPPED .*' "$@" | sed -E 's/^[[:space:].]+//' | sort -u || true
}

run_part() {
    local part="$1" began="$SECONDS" status outcome=passed
    set +e
    (set -e && "part_${part//-/_}")
    status=$?
    set -e
    if ((status != 0)); then
        echo "$part: ended with the status $status" >>"$logs/$part/failures"
    fi
    # The tests that wait for a store get one in the part `stores`.
    if [[ -n "$(skips "$logs/$part/output" | grep -v "ELACSYM_TEST_STORE_URL unset")" ]]; then
        outcome=skipped
        if [[ "$level" != change ]]; then
            echo "$part: a test was skipped" >>"$logs/$part/failures"
        fi
    fi
    if [[ -e "$logs/$part/failures" ]]; then
        outcome=failed
    fi
    record "$part" "$outcome" "$((SECONDS - began))"
    touch "$logs/$part/ended"
}

# work NUMBER PART...: runs each part that no other worker has taken. Only the first worker prints before a part has ended.
work() {
    local part
    for part in "${@:2}"; do
        mkdir "$logs/$part" 2>/dev/null || continue
        if (($1 == 0)); then
            run_part "$part"
        else
            run_part "$part" >"$logs/$part/log" 2>&1
            cat "$logs/$part/log"
        fi
    done
}

# run_parts N_WORKERS PART...
run_parts() {
    local number part
    workers=()
    trap 'kill -- "${workers[@]/#/-}" 2>/dev/null; wait; echo "ci: STOPPED after $SECONDS s"; exit 1' INT TERM HUP
    # Each worker gets a process group, so that all that it has started can be stopped.
    set -m
    for ((number = 0; number < $1; number++)); do
        work "$number" "${@:2}" </dev/null &
        workers+=($!)
    done
    set +m
    wait
    for part in "${@:2}"; do
        if [[ ! -e "$logs/$part/ended" ]]; then
            mkdir -p "$logs/$part"
            echo "$part: its worker has died" >>"$logs/$part/failures"
        fi
    done
}

# Reads the times that Rust's harness, pytest and Node print.
slowest_tests() {
    cat "$logs"/*/output 2>/dev/null | sed -nE \
        -e 's/^test (.*) \.\.\. (ok|FAILED) <([0-9.]+)s>$/\3 1 \1/p' \
        -e 's/^([0-9.]+)s (call|setup) +(.*)/\1 1 \3/p' \
        -e 's/^ *(✔|✖) (.*) \(([0-9.]+)ms\)$/\3 1000 \2/p' |
        LC_ALL=C awk '{ seconds = $1 / $2; $1 = $2 = ""; printf "ci: %6.1f%s\n", seconds, $0 }' | LC_ALL=C sort -k2,2rn | sed -n 1,20p || true
}

failed_tests() {
    grep -sahE '^test .* \.\.\. FAILED|^(FAILED|ERROR) [^ ]+\.py|^ *✖ .*ms\)$' "$logs"/*/output | sort -u || true
}

# report PART...: fails if a part has failed.
report() {
    local cpu
    echo "ci: seconds, slowest tests"
    slowest_tests
    echo "ci: wall s, CPU s, step"
    cat "$logs/times" 2>/dev/null || true
    print_status "$@" || true
    skips "$logs"/*/output | sed 's/^/ci: /'
    times >"$logs/cpu"
    cpu="$(tr 'ms,' '  .' <"$logs/cpu" | LC_ALL=C awk '{ sum += 60 * ($1 + $3) + $2 + $4 } END { printf "%d", sum }')"
    if compgen -G "$logs/*/failures" >/dev/null; then
        failed_tests | sed 's/^/ci: /'
        sed 's/^/ci: FAILED /' "$logs"/*/failures
        echo "ci: FAILED after $SECONDS s, with $cpu s of CPU"
        return 1
    fi
    echo "ci: PASSED in $SECONDS s, with $cpu s of CPU"
}
