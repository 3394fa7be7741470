# Cached Python environments and Node packages, for the scripts that source this file.

cache="$(realpath -m "${ELACSYM_TEST_CACHE:-$HOME/.cache/elacsym-tests}")"
# The tests import a small part of what they install, so a module is compiled at its first use, and outside the clone.
export PYTHONPYCACHEPREFIX="$cache/bytecode"
# Containers often set this, and each process would then compile all that it imports, the standard library too.
unset PYTHONDONTWRITEBYTECODE
uv_version=0.14.1

# install_once FOLDER COMMAND...: runs the command, which fills the folder, unless it has done so before. Suites that run side by side
# wait for each other.
install_once() {
    mkdir -p "$(dirname "$1")"
    {
        flock 7
        if [[ ! -f "$1/ready" ]]; then
            rm -rf "$1"
            "${@:2}" >&2 || return
            touch "$1/ready"
        fi
    } 7>"$1.lock"
}

# uv unpacks each package once for all environments.
make_environment() {
    local tools="$cache/uv-$uv_version"
    install_once "$tools" python3 -m pip install --quiet --no-compile --disable-pip-version-check --root-user-action ignore \
        --target "$tools" "uv==$uv_version" || return
    local -x UV_CACHE_DIR="$cache/uv" UV_SYSTEM_CERTS=1 UV_PYTHON_DOWNLOADS=never
    python3 -m venv --without-pip "$1" && "$tools/bin/uv" pip install --quiet --no-config --python "$1" "${@:2}"
}

# environment NAME REQUIREMENT...: makes a virtual environment and prints its folder. A changed requirement makes a new one.
environment() {
    local venv="$cache/$1-$(printf '%s ' "${@:2}" | cksum | cut -d' ' -f1)"
    install_once "$venv" make_environment "$venv" "${@:2}" && printf '%s' "$venv"
}

install_node_packages() {
    mkdir "$2" && cp "$1/package.json" "$1/package-lock.json" "$2/" &&
        (cd "$2" && npm ci --silent --ignore-scripts --no-audit --no-fund)
}

# node_packages FOLDER: installs what FOLDER/package-lock.json pins, and prints the folder that holds `node_modules`.
node_packages() {
    local packages="$cache/node-$(cksum <"$1/package-lock.json" | cut -d' ' -f1)"
    install_once "$packages" install_node_packages "$1" "$packages" && printf '%s' "$packages"
}
