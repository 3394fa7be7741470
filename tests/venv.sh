# Cached Python environments, for the scripts that source this file.

cache="${ELACSYM_TEST_CACHE:-$HOME/.cache/elacsym-tests}"

# environment NAME REQUIREMENT...: makes a virtual environment and prints its folder. The stamp names what is installed, so
# a changed requirement makes a new one.
environment() {
    local venv="$cache/$1-$(printf '%s ' "${@:2}" | cksum | cut -d' ' -f1)"
    if [[ ! -f "$venv/ready" ]]; then
        rm -rf "$venv"
        mkdir -p "$cache"
        python3 -m venv "$venv"
        "$venv/bin/pip" install --quiet --disable-pip-version-check "${@:2}" >&2
        touch "$venv/ready"
    fi
    printf '%s' "$venv"
}
