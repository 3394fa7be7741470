//! Confinement of IO, nondeterminism, third-party crates and `unsafe` to the modules that own them.

use super::syntax::{code_only, identifier, line_of, split_tests, words};
use super::tree::{crate_of, is_shipped, is_test_file, module_of};

/// Modules whose results depend only on their arguments.
const PURE: &[&str] = &[
    "sequence", "error", "types", "config", "rows", "vector", "filter", "index", "lsm", "query",
    "format", "text",
];

/// Names banned from pure modules: IO, clocks, randomness, threads, the environment.
const IMPURE: &[&str] = &[
    "tokio",
    "object_store",
    "axum",
    "prometheus",
    "tracing",
    "getrandom",
    "reqwest",
    "SystemTime",
    "Instant",
    "Utc::now",
    "Local::now",
    "Uuid::new_v4",
    "std::env",
    "std::fs",
    "thread::scope",
    "thread::spawn",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
];

/// Impure names allowed in tests, which read samples and write temporary files.
const IMPURE_IN_TESTS: &[&str] = &["std::env", "std::fs"];

/// Exceptions to [`IMPURE`]: file, name, reason.
const IMPURE_ALLOWED: &[(&str, &str, &str)] = &[
    (
        "src/store/config/load.rs",
        "std::env",
        "reads the environment; only `cli` calls it",
    ),
    (
        "src/store/config/load.rs",
        "std::fs",
        "reads the configuration file; only `cli` calls it",
    ),
];

/// Restricted names: the name, the modules that may use it, the advice for all others.
const EXCLUSIVE: &[(&str, &[&str], &str)] = &[
    ("object_store", &["store"], "use `store::Bucket`"),
    (
        "parking_lot",
        &[],
        "use `types::lock`, which a fork leaves intact",
    ),
    (
        "StatusCode",
        &["http", "grpc"],
        "return an `Error` with its kind; `http` maps kinds",
    ),
    ("axum", &["http", "grpc"], "keep HTTP in `http`"),
    ("tonic", &["grpc"], "keep gRPC in `grpc`"),
    ("hyper_util", &["http"], "keep HTTP in `http`"),
    (
        "config::load",
        &["config", "cli"],
        "take `Settings` as an argument",
    ),
    (
        "clap",
        &["cli", "evaluator", "exporter", "follower", "importer"],
        "take `Settings` as an argument",
    ),
];

/// The parts of `NodeState`, and the layers that may use each besides `namespace`, which defines them.
const NODE_STATE_PARTS: &[(&str, &[&str])] = &[
    (
        "query_state",
        &["read", "history", "fleet_member", "engine"],
    ),
    ("job_permits", &["maintain"]),
    ("work_memory", &["write", "history", "engine"]),
    ("store_health", &["catalog", "background", "engine"]),
    ("work_signals", &["background"]),
];

/// Types that adapters reach only through the service.
const BEHIND_THE_SERVICE: &[&str] = &["Engine", "Node", "Tenancy"];

/// Folders that may contain `unsafe`.
const UNSAFE_FOLDERS: &[&str] = &["src/vector/kernel/"];

/// Other files that may contain `unsafe`, with the reason.
const UNSAFE_FILES: &[(&str, &str)] = &[
    (
        "src/macros/expansions/thread_safe.rs",
        "implements `Send` and `Sync` after checking each field",
    ),
    (
        "src/python/binding/allocator.rs",
        "chooses between two allocators",
    ),
    ("src/store/runtime/fork.rs", "calls `pthread_atfork`"),
    (
        "src/store/runtime/allocator.rs",
        "calls mimalloc, `madvise` and `sysconf`",
    ),
    (
        "src/store/runtime/scheduler.rs",
        "calls `sched_setscheduler` and `clock_gettime`",
    ),
];

/// Checks that pure modules use no impure name.
pub(crate) fn check_pure(path: &str, text: &str) -> Vec<String> {
    let Some(module) = module_of(path).filter(|module| PURE.contains(module)) else {
        return Vec::new();
    };
    let code = code_only(text);
    let (shipped, _) = split_tests(&code);
    let mut violations = Vec::new();
    for name in IMPURE {
        let for_tests = IMPURE_IN_TESTS.contains(name);
        let exempt = (for_tests && is_test_file(path))
            || IMPURE_ALLOWED
                .iter()
                .any(|(file, word, _)| *file == path && word == name);
        let part = if for_tests { &shipped } else { &code };
        for at in words(part, name).into_iter().filter(|_| !exempt) {
            violations.push(format!(
                "{path}:{}: pure module `{module}` names `{name}`",
                line_of(&code, at)
            ));
        }
    }
    violations
}

/// Checks that restricted names appear only in the modules that own them.
pub(crate) fn check_exclusive(path: &str, text: &str) -> Vec<String> {
    let Some(module) = module_of(path) else {
        return Vec::new();
    };
    let code = code_only(text);
    let mut violations = Vec::new();
    for (name, owners, instead) in EXCLUSIVE {
        if owners.contains(&module) {
            continue;
        }
        for at in words(&code, name) {
            violations.push(format!(
                "{path}:{}: only {owners:?} may name `{name}`: {instead}",
                line_of(&code, at)
            ));
        }
    }
    violations
}

/// Checks that each layer of the engine uses only its parts of the node's state.
pub(crate) fn check_node_state(path: &str, text: &str) -> Vec<String> {
    let is_checked = is_shipped(path) && crate_of(path) == Some("engine");
    let Some(module) = module_of(path).filter(|module| is_checked && *module != "namespace") else {
        return Vec::new();
    };
    let (code, _) = split_tests(&code_only(text));
    let mut violations = Vec::new();
    for (part, layers) in NODE_STATE_PARTS {
        for at in words(&code, part)
            .into_iter()
            .filter(|_| !layers.contains(&module))
        {
            let line = line_of(&code, at);
            violations.push(format!(
                "{path}:{line}: only {layers:?} may use `{part}`: call one of them"
            ));
        }
    }
    violations
}

/// Checks that an adapter names nothing that would let it bypass the service's rules.
pub(crate) fn check_adapter(path: &str, text: &str) -> Vec<String> {
    let Some(module @ ("http" | "grpc" | "mcp")) = module_of(path).filter(|_| is_shipped(path))
    else {
        return Vec::new();
    };
    let (code, _) = split_tests(&code_only(text));
    let mut violations = Vec::new();
    for name in BEHIND_THE_SERVICE {
        for at in words(&code, name) {
            let line = line_of(&code, at);
            violations.push(format!(
                "{path}:{line}: `{module}` names `{name}`: call `Service`"
            ));
        }
    }
    violations
}

/// Checks that `unsafe` appears only in the listed files.
pub(crate) fn check_unsafe(path: &str, text: &str) -> Vec<String> {
    let allowed = UNSAFE_FOLDERS.iter().any(|folder| path.starts_with(folder))
        || UNSAFE_FILES.iter().any(|(file, _)| *file == path);
    if allowed {
        return Vec::new();
    }
    let code = code_only(text);
    words(&code, "unsafe")
        .into_iter()
        .map(|at| {
            format!(
                "{path}:{}: `unsafe` outside {UNSAFE_FOLDERS:?}",
                line_of(&code, at)
            )
        })
        .collect()
}

/// Checks that each `select!` in the engine and the stores is `biased`, except in `runtime`.
///
/// An unbiased one polls its branches in random order, so a simulation could not be replayed from its seed.
pub(crate) fn check_select(path: &str, text: &str) -> Vec<String> {
    let is_simulated = matches!(crate_of(path), Some("engine" | "store"));
    if !is_shipped(path) || !is_simulated || module_of(path) == Some("runtime") {
        return Vec::new();
    }
    let (code, _) = split_tests(&code_only(text));
    let mut violations = Vec::new();
    for at in words(&code, "select!") {
        let body = code[at..].split_once(['{', '(', '[']);
        if body.is_none_or(|(_, body)| identifier(body) != "biased") {
            let line = line_of(&code, at);
            violations.push(format!("{path}:{line}: `select!` without `biased;`"));
        }
    }
    violations
}

#[test]
fn lint_reports_system_clock_and_tokio_use_in_a_pure_module() {
    let text = "use std::time::SystemTime;\n#[tokio::test]\nasync fn f() {}\n";
    assert_eq!(check_pure("src/vector/metric.rs", text).len(), 2);
    assert_eq!(check_pure("src/store/store/mod.rs", text), [""; 0]);
    let text = "// tokio is not used here\nlet tokios = 1;\n";
    assert_eq!(check_pure("src/vector/metric.rs", text), [""; 0]);
}

#[test]
fn lint_reports_environment_access_outside_the_config_loader() {
    let text = "let home = std::env::var(name);\n";
    assert_eq!(check_pure("src/store/config/sections.rs", text).len(), 1);
    assert_eq!(check_pure("src/store/config/load.rs", text), [""; 0]);
    assert_eq!(check_pure("src/store/config/tests.rs", text), [""; 0]);
    let inline = format!("#[cfg(test)]\nmod tests {{\n    {text}}}\n");
    assert_eq!(check_pure("src/core/format/wal.rs", &inline), [""; 0]);
}

#[test]
fn lint_reports_a_restricted_crate_or_type_outside_its_owning_module() {
    let text = "use object_store::path::Path;\n";
    assert_eq!(check_exclusive("src/engine/wal/append.rs", text).len(), 1);
    assert_eq!(check_exclusive("src/store/store/s3.rs", text), [""; 0]);
    let text = "fn f() -> StatusCode {}\n";
    assert_eq!(check_exclusive("src/api/service/mod.rs", text).len(), 1);
    assert_eq!(check_exclusive("src/engine/wal/mod.rs", text).len(), 1);
    assert_eq!(check_exclusive("src/server/http/error.rs", text), [""; 0]);
}

#[test]
fn lint_reports_a_layer_that_uses_the_state_of_another() {
    let text = "let permit = shared.job_permits.compactions.acquire();\n";
    assert_eq!(check_node_state("src/engine/read/view.rs", text).len(), 1);
    assert_eq!(
        check_node_state("src/engine/maintain/flush.rs", text),
        [""; 0]
    );
}

#[test]
fn lint_reports_unsafe_code_outside_the_kernels() {
    let text = "fn f() { unsafe { g() } }\n";
    assert_eq!(check_unsafe("src/store/store/local.rs", text).len(), 1);
    assert_eq!(check_unsafe("src/vector/kernel/x86_64.rs", text), [""; 0]);
    let text = "#![deny(unsafe_code)] // unsafe is confined\n";
    assert_eq!(check_unsafe("src/server/lib.rs", text), [""; 0]);
}

#[test]
fn lint_reports_an_unbiased_select_macro_in_the_engine() {
    let path = "src/engine/wal/append.rs";
    let unbiased = "tokio::select! {\n    // biased;\n    () = a => {}\n}\n";
    assert_eq!(check_select(path, unbiased).len(), 1);
    assert_eq!(check_select("src/store/store/hedge.rs", unbiased).len(), 1);
    let biased = "select! {\n    // Shutdown first.\n    biased;\n    () = a => {}\n}\n";
    assert_eq!(check_select(path, biased), [""; 0]);
    let inline = format!("#[cfg(test)]\nmod tests {{\n{unbiased}}}\n");
    assert_eq!(check_select(path, &inline), [""; 0]);
    for exempt in [
        "src/store/runtime/shutdown.rs",
        "src/engine/wal/tests.rs",
        "src/server/http/mod.rs",
    ] {
        assert_eq!(check_select(exempt, unbiased), [""; 0]);
    }
}

#[test]
fn lint_reports_engine_node_and_tenancy_use_in_the_http_adapter() {
    let path = "src/server/http/admin.rs";
    let text = "fn f(a: Engine, b: &Node, c: Arc<Tenancy>, d: NodeHealth) {} // Engine\n";
    assert_eq!(check_adapter(path, text).len(), 3);
    let inline = format!("#[cfg(test)]\nmod tests {{\n{text}}}\n");
    assert_eq!(check_adapter(path, &inline), [""; 0]);
    for exempt in ["src/server/http/tests.rs", "src/server/cli/serve.rs"] {
        assert_eq!(check_adapter(exempt, text), [""; 0]);
    }
}
