# The parts of `.ci/run`, in their order, each with the paths that it checks. Any part can run alone. Sourced by `.ci/run`.

# Every part depends on these paths.
common_paths=(.ci .cargo Cargo.toml Cargo.lock tests/venv.sh)
engine=(src/{macros,types,vector,store,core,engine})
# These two lists leave out the subfolders of the server, such as the console, which the parts name one by one.
http=(':(glob)src/server/*.rs' ':(glob)src/server/http/*.rs')
commands=(src/client ':(glob)src/server/cli/*.rs')
# The modules that start servers for the suites in Python.
processes=(tests/deployment ':!tests/deployment/test_*')

# by_level CHANGE FULL RELEASE: prints the value for this run's level, if there is one.
by_level() {
    case "$level" in
    change) echo "$1" ;;
    full) echo "${2-}" ;;
    release) echo "${3-}" ;;
    esac
}

# as_user COMMAND...: runs a command whose builds are those of a user, without the checks of `.ci/compile`.
as_user() {
    (unset RUSTC_WRAPPER RUSTC_WORKSPACE_WRAPPER && "$@")
}

build_all() {
    cargo build --locked --keep-going --workspace --lib --bins --tests --examples --bench '*'
}

need_quick_build() {
    need "build" build_all
}

need_release_build() {
    need "build the release" as_user cargo build --locked --release --bin elacsym
}

need_services() {
    need "install the services" install_services
}

need_grpc_tools() {
    need "install the gRPC tools" install_tools grpc-tools grpcurl nginx openssl
}

# on_build_of_level NAME COMMAND...: a step that tests the quick build for a change, and else the release build.
on_build_of_level() {
    if [[ "$level" == change ]]; then
        need_quick_build
        step "$@"
    else
        need_release_build
        ELACSYM_BIN="$CARGO_TARGET_DIR/release/elacsym" step "$1" as_user "${@:2}"
    fi
}

lint_python() {
    local venv
    venv="$(environment lints "ruff==0.17.8" "mypy==2.5.0")"
    "$venv/bin/$1" "${@:2}"
}

# check_types NAME ENVIRONMENT ARGUMENT...
check_types() {
    step "mypy, $1" lint_python mypy --strict --cache-dir "$cache/mypy/$1" --python-executable "$2/bin/python" "${@:3}"
}

lint_javascript() {
    local packages
    packages="$(node_packages tests/console)"
    "$packages/node_modules/.bin/$1" "${@:2}"
}

# Without the check of advisories, which needs a database from the network.
check_dependencies() {
    install_tools cargo-deny cargo-deny=0.19.0
    # A build fetches only the crates of its own platform.
    cargo fetch --locked
    "$cache/cargo-deny/bin/cargo-deny" --workspace --frozen check licenses sources
}

check_budgets() {
    "$(environment arrays "numpy==2.4.6")/bin/python" benches/budgets.py "$@"
}

part lints always .
part_lints() {
    step "cargo fmt" cargo fmt --all --check
    step "ruff format" lint_python ruff format --no-cache --check
    step "ruff" lint_python ruff check --no-cache
    step "Biome" lint_javascript biome ci --error-on-warnings
    step "tsc" lint_javascript tsc --project src/server/http/console/web/jsconfig.json
    step "paths of the parts" tests/ci/paths
    step "cargo deny" check_dependencies
    check_types benches "$(environment arrays "numpy==2.4.6")" benches/*.py benches/{application,growth,service,vectors,fleet,report,tenants}
    # mypy does not understand that the client's type of a row allows any attribute.
    check_types examples "$(environment examples $(grep -v '^#' examples/requirements.txt))" \
        --disable-error-code typeddict-item --disable-error-code typeddict-unknown-key examples/*.py
    check_types package "$(python_environment)" src/python/package/elacsym
    need_quick_build
    # Cargo repeats the warnings of the build, which they did not stop.
    CARGO_BUILD_WARNINGS=deny step "Clippy" build_all
}

part tests always .
part_tests() {
    need_quick_build
    step "cargo test" cargo test --no-fail-fast
}

# The suites. With --full, each of them also checks all of `src`.

part python change src/{python,api,documents,store/runtime} "${http[@]}" pyproject.toml deploy/release tests/{python,guides,client/python,golden/namespace} \
    "${processes[@]}"
part_python() {
    if [[ "$level" == release ]]; then
        need_services
        step "tests/python/run --full" as_user env ELACSYM_TEST_FORKS=1000 tests/python/run --full
    else
        need_quick_build
        ELACSYM_TEST_FORKS="$(by_level 10 100)" step "tests/python/run" tests/python/run --ignore tests/python/test_manual.py
    fi
}

part guides change README.md docs ':!docs/decisions' ':!docs/format' ':!docs/internals' examples/notebook.ipynb tests/{guides,python,client} \
    "${engine[@]}" src/{api,documents,evaluator,exporter,importer,python} "${http[@]}" "${commands[@]}" src/server/cli/{demo,doctor,import}
part_guides() {
    need_quick_build
    step "tests/python/run -k test_manual" tests/python/run -k test_manual
}

part client change "${engine[@]}" src/api "${http[@]}" src/{client,exporter,importer} tests/client "${processes[@]}"
part_client() {
    need_quick_build
    step "tests/client/run" tests/client/run
}

part console change src/server/http/console src/api/wire docs/openapi.json "${http[@]}" tests/console
part_console() {
    need "install the browser" install_browser
    need_quick_build
    step "tests/console/run" tests/console/run $(by_level --quick)
}

part protocols change proto src/server/{grpc,mcp,observability,http/peers} src/api src/core/fleet src/engine/{fleet_member,peers,read/shards} \
    src/engine/write/forward.rs src/server/cli/mcp{,_args,_folder}.rs "${http[@]}" deploy/nginx benches/fleet docs/grpc.md \
    tests/{protocols,guides,client/python} "${processes[@]}"
part_protocols() {
    need_grpc_tools
    need_quick_build
    step "tests/protocols/run" tests/protocols/run
}

part qdrant change src/qdrant src/server/grpc/qdrant src/importer/collection src/client "${engine[@]}" src/api "${http[@]}" \
    src/server/cli/demo docs/qdrant.md docs/guides/from-qdrant.md tests/qdrant "${processes[@]}"
part_qdrant() {
    ELACSYM_TEST_REQUESTS="$(by_level 2000 100000 100000)" on_build_of_level "tests/qdrant/run" tests/qdrant/run
}

part limits change "${engine[@]}" src/{api,qdrant} src/server/{grpc,mcp} "${http[@]}" proto docs/openapi.json tests/limits "${processes[@]}"
part_limits() {
    if [[ "$level" != change ]]; then
        export ELACSYM_TEST_PROMPT=1
    fi
    ELACSYM_TEST_SECONDS="$(by_level 0 60 600)" on_build_of_level "tests/limits/run" tests/limits/run
}

part postgres change src/follower src/client src/server/cli/follow.rs ':(glob)src/**/position.rs' src/engine/write/replace.rs \
    src/engine/namespace/freshness.rs src/api/{wire/write,service/writes.rs} docs/reference/postgres.md tests/postgres "${processes[@]}"
part_postgres() {
    if [[ "$level" != change ]]; then
        export ELACSYM_TEST_SECONDS="$(by_level "" 180 1800)"
    fi
    on_build_of_level "tests/postgres/run" with_postgres 18 tests/postgres/run $(by_level "-m quick")
}

part analytics change 'src/*iceberg*' src/core/format/segment src/engine/maintain/{collect,orphans}.rs src/exporter docs/analytics.md \
    tests/{analytics,guides,golden/namespace} "${processes[@]}"
part_analytics() {
    if [[ "$level" != change ]]; then
        need_services
    fi
    on_build_of_level "tests/analytics/run" tests/analytics/run $(by_level "" --full --full)
}

part examples change examples "${engine[@]}" src/api src/server/cli/demo "${http[@]}"
part_examples() {
    need_quick_build
    step "examples/run" examples/run
}

part budgets change benches/budgets.{json,py} benches/vectors "${engine[@]}" src/api "${http[@]}"
part_budgets() {
    if [[ "$level" == change ]]; then
        need_quick_build
        step "counts" check_budgets "$CARGO_TARGET_DIR/debug/elacsym" --counts
    else
        need_release_build
        step "counts, CPU and time" check_budgets "$CARGO_TARGET_DIR/release/elacsym"
    fi
}

part ci change tests/ci tests/python/environment.sh
part_ci() {
    step "tests/ci/run" tests/ci/run
}

# The long parts.

part site full '*.md' docs tests/site
part_site() {
    need "install mdBook" install_tools mdbook mdbook=0.5.2
    step "tests/site/run" tests/site/run
}

part simulator full "${engine[@]}" src/api "${http[@]}" tests/{harness,sim,mixed}
part_simulator() {
    step "all seeds" env ELACSYM_TEST_SIM=full cargo test --no-fail-fast --test sim --test mixed
}

part exhaustive full "${engine[@]}" src/api "${http[@]}" tests/{model,compat,golden,api}
part_exhaustive() {
    step "model checker, flipped bytes" env ELACSYM_TEST_MODEL=long ELACSYM_TEST_FLIPS=all cargo test --no-fail-fast --test model --test compat
    step "storage independence, recall, reference model" env ELACSYM_TEST_PLACES=3000 ELACSYM_TEST_RECALL_ROWS=150000 \
        ELACSYM_TEST_REFEREE=300000 cargo test --test api -- places:: recall::filters referee::
}

part guards full "${engine[@]}" src/api "${http[@]}" tests/{api,golden/namespace}
part_guards() {
    # One at a time, since they time the responses of another namespace.
    step "at full size" env ELACSYM_TEST_PROMPT=1 ELACSYM_TEST_GROWTH=full \
        cargo test --test api -- memory::bystander memory::jobs models::capped --test-threads 1
}

part deployment full deploy grafana config docker-compose.yml Dockerfile "${engine[@]}" src/server/{observability,http/peers} "${http[@]}" \
    "${commands[@]}" docs/{alerts,guides/scale-to-zero}.md tests/deployment tests/client/node
part_deployment() {
    need_services
    need_quick_build
    step "tests/deployment/run" tests/deployment/run
}

part stores full "${engine[@]}" src/api "${http[@]}" tests/{s3,api,kill}
part_stores() {
    step "tests/s3/run" tests/s3/run
}

part libraries full 'src/*.rs' 'src/*.toml' docs/embedding.md
part_libraries() {
    step "Clippy, smallest engine" as_user cargo clippy -p elacsym-engine --no-default-features -- -D warnings
    step "Clippy, smallest server" as_user cargo clippy -p elacsym --no-default-features -- -D warnings
    step "cargo doc" as_user env RUSTDOCFLAGS="-D warnings" cargo doc --no-deps
}

part platforms full 'src/*.rs' 'src/*.toml' tests/platforms
part_platforms() {
    step "tests/platforms/run" as_user tests/platforms/run
}

part soak full "${engine[@]}" src/api "${http[@]}" src/server/http/peers tests/soak "${processes[@]}"
part_soak() {
    need_services
    need "install libfaketime" install_faketime
    ELACSYM_TEST_SECONDS="$(by_level "" 240 2400)" on_build_of_level "tests/soak/run" tests/soak/run
}

part models full src/store/models src/vector/muvera.rs 'src/*embed*.rs' 'src/*rerank*.rs' 'src/*backfill*' 'src/*late_interaction*' src/core/text \
    tests/models tests/client/python "${processes[@]}"
part_models() {
    on_build_of_level "tests/models/run" tests/models/run
}

# A release needs every part on one commit, so these name no paths.

part package release
part_package() {
    step "tests/package/run" as_user tests/package/run
}

# The oldest version that is supported.
part postgres-15 release
part_postgres_15() {
    ELACSYM_TEST_SECONDS=1800 on_build_of_level "tests/postgres/run" with_postgres 15 tests/postgres/run
}

# The last part, since it replaces the quick build's programs by instrumented ones.
part coverage release
part_coverage() {
    need_grpc_tools
    step "tests/coverage/run" as_user with_postgres 18 tests/coverage/run
}
