# The parts of `.ci/run --full`, in their order. Each part builds what it needs, so any part can run alone. Sourced by `.ci/run`.

parts=(quick site simulator exhaustive guards console deployment stores libraries package budgets qdrant limits soak
    postgres-15 postgres-18 models analytics python coverage)
# The parts that check the manual's links and examples, and so run again after a change to the manual alone.
manual_parts=(quick site)

# as_user COMMAND...: runs a command whose builds are those of a user, without the checks of `.ci/compile`.
as_user() {
    (unset RUSTC_WRAPPER RUSTC_WORKSPACE_WRAPPER && "$@")
}

build_tests() {
    step "build the tests" cargo test --no-run
}

build_release() {
    step "build the release" as_user cargo build --release --bin elacsym
}

# with_release NAME COMMAND...: builds the release, and runs a step that finds the program in ELACSYM_BIN.
with_release() {
    build_release
    ELACSYM_BIN="$CARGO_TARGET_DIR/release/elacsym" step "$1" as_user "${@:2}"
}

part_site() {
    step "install mdBook" install_tools mdbook mdbook=0.5.2
    step "tests/site/run" tests/site/run
}

part_simulator() {
    step "simulator, all seeds" env ELACSYM_TEST_SIM=full cargo test --test sim --test mixed
}

part_exhaustive() {
    step "model checker, flipped bytes" env ELACSYM_TEST_MODEL=long ELACSYM_TEST_FLIPS=all cargo test --test model --test compat
    step "storage independence, recall" env ELACSYM_TEST_PLACES=3000 ELACSYM_TEST_RECALL_ROWS=150000 \
        cargo test --test api -- places:: recall::filters
}

# One at a time, since they time the responses of another namespace.
part_guards() {
    step "guards at full size" env ELACSYM_TEST_PROMPT=1 ELACSYM_TEST_GROWTH=full \
        cargo test --test api -- memory::bystander models::capped --test-threads 1
}

part_console() {
    build_tests
    step "install the browser" install_browser
    step "tests/console/run" tests/console/run
}

part_deployment() {
    build_tests
    step "install the services" install_services
    step "tests/deployment/run" tests/deployment/run
}

part_stores() {
    step "tests/s3/run" tests/s3/run
}

part_libraries() {
    step "clippy, smallest engine" as_user cargo clippy -p elacsym-engine --no-default-features -- -D warnings
    step "clippy, smallest server" as_user cargo clippy -p elacsym --no-default-features -- -D warnings
    step "doc" as_user env RUSTDOCFLAGS="-D warnings" cargo doc --no-deps
}

part_package() {
    step "tests/package/run" as_user tests/package/run
}

# Without ELACSYM_BIN, which the benchmark's server would inherit and refuse as an unknown setting.
part_budgets() {
    build_release
    step "budgets of CPU and time" check_budgets "$CARGO_TARGET_DIR/release/elacsym"
}

part_qdrant() {
    with_release "tests/qdrant/run, at full size" env ELACSYM_TEST_REQUESTS=100000 tests/qdrant/run
}

part_limits() {
    with_release "tests/limits/run, at full size" env ELACSYM_TEST_PROMPT=1 ELACSYM_TEST_SECONDS=600 tests/limits/run
}

part_soak() {
    step "install the services" install_services
    with_release "tests/soak/run" tests/soak/run
}

# The oldest version that is supported.
part_postgres_15() {
    ELACSYM_TEST_SECONDS=1800 with_release "tests/postgres/run, version 15" with_postgres 15 tests/postgres/run
}

part_postgres_18() {
    ELACSYM_TEST_SECONDS=1800 with_release "tests/postgres/run, version 18" with_postgres 18 tests/postgres/run
}

part_models() {
    with_release "tests/models/run" tests/models/run
}

part_analytics() {
    step "install the services" install_services
    with_release "tests/analytics/run --full" tests/analytics/run --full
}

part_python() {
    step "install the services" install_services
    step "tests/python/run --full" as_user env ELACSYM_TEST_FORKS=1000 tests/python/run --full
}

part_coverage() {
    step "install the gRPC tools" install_tools grpc-tools grpcurl nginx openssl
    step "tests/coverage/run" as_user with_postgres 18 tests/coverage/run
}
