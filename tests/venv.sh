# Cached Python environments and Node packages, for the scripts that source this file.

cache="${ELACSYM_TEST_CACHE:-$HOME/.cache/elacsym-tests}"
# The tests import a small part of what they install, so a module is compiled at its first use, and outside the clone.
export PYTHONPYCACHEPREFIX="$cache/bytecode"
# Containers often set this, and each process would then compile all that it imports, the standard library too.
unset PYTHONDONTWRITEBYTECODE

# environment NAME REQUIREMENT...: makes a virtual environment and prints its folder. The stamp names what is installed, so
# a changed requirement makes a new one.
environment() {
    local venv="$cache/$1-$(printf '%s ' "${@:2}" | cksum | cut -d' ' -f1)"
    if [[ ! -f "$venv/ready" ]]; then
        rm -rf "$venv"
        mkdir -p "$cache"
        python3 -m venv "$venv"
        "$venv/bin/pip" install --quiet --no-compile --disable-pip-version-check "${@:2}" >&2
        touch "$venv/ready"
    fi
    printf '%s' "$venv"
}

# node_packages FOLDER: installs what FOLDER/package-lock.json pins, and prints the folder that holds `node_modules`.
node_packages() {
    local packages="$cache/node-$(cksum <"$1/package-lock.json" | cut -d' ' -f1)"
    if [[ ! -f "$packages/ready" ]]; then
        rm -rf "$packages"
        mkdir -p "$packages"
        cp "$1/package.json" "$1/package-lock.json" "$packages/"
        (cd "$packages" && npm ci --silent --ignore-scripts --no-audit --no-fund >&2) || return
        touch "$packages/ready"
    fi
    printf '%s' "$packages"
}
