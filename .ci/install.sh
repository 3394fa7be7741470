# Installs the programs that parts need. Sourced by `.ci/run`.

services="$cache/services"

install_browser() {
    if [[ -z "${ELACSYM_TEST_CHROMIUM:-}" ]] && ! command -v chromium chromium-browser google-chrome; then
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends chromium fonts-dejavu-core >/dev/null
    fi
}

install_faketime() {
    if ! compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1'; then
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends libfaketime >/dev/null
    fi
}

# Unpacks the programs of tests/deployment into the cache. Installing Debian's would start them as system services.
install_services() {
    local conda=(minio-server minio-client docker-compose kubernetes-helm kubernetes-client kubernetes-server etcd nginx openssl)
    local debian=(prometheus haproxy) package
    if [[ "$(cat "$services/ready" 2>/dev/null)" != "${conda[*]} ${debian[*]}" ]]; then
        rm -rf "$services"
        micromamba create -q -y -p "$services" -c conda-forge "${conda[@]}"
        apt-get update -qq
        (cd "$services" && apt-get download -qq "${debian[@]}")
        for package in "$services"/*.deb; do
            dpkg -x "$package" "$services"
        done
        DEBIAN_FRONTEND=noninteractive apt-get satisfy -qq -y --no-install-recommends \
            "$(dpkg -f "$services"/haproxy_*.deb Depends)" >/dev/null
        echo "${conda[*]} ${debian[*]}" >"$services/ready"
    fi
}

# install_tools FOLDER PACKAGE...: installs programs from conda-forge into a folder of the cache.
install_tools() {
    local tools="$cache/$1"
    if [[ "$(cat "$tools/ready" 2>/dev/null)" != "${*:2}" ]]; then
        rm -rf "$tools"
        micromamba create -q -y -p "$tools" -c conda-forge "${@:2}"
        echo "${*:2}" >"$tools/ready"
    fi
}

# with_postgres VERSION COMMAND...: installs that version of PostgreSQL, and runs a command that finds it in ELACSYM_TEST_POSTGRES.
with_postgres() {
    # Not the usual cache, which the user `nobody` may be unable to read.
    cache="$folder" install_tools "postgres-$1" "postgresql=$1" pgvector
    ELACSYM_TEST_POSTGRES="$folder/postgres-$1/bin" "${@:2}"
}
