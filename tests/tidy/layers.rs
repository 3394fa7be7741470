//! Layers: the dependencies allowed between top-level modules.

use std::collections::{BTreeMap, BTreeSet};

use super::syntax::{code_only, declarations, inherent_impls, line_of, paths, split_tests, words};
use super::tree::{
    self, APPLICATIONS, Tree, crate_of, is_example, is_shipped, is_test_file, module_of,
};

/// Modules from the bottom up, and their allowed imports. Modules of the same row may not import each other.
#[rustfmt::skip]
const LAYERS: &[(&str, &str)] = &[
    // Macros
    ("expansions",       ""),
    // Foundations
    ("sequence",         ""),
    ("error",            "sequence"),
    ("types",            "sequence error"),
    ("config",           "BASE"),
    // Algorithms and formats
    ("rows vector text", "BASE"),
    ("filter",           "BASE rows text"),
    ("index",            "BASE rows filter"),
    ("lsm",              "BASE rows"),
    ("query",            "BASE rows text vector index filter"),
    ("format",           "BASE rows text vector index lsm"),
    ("fleet",            "BASE filter index lsm query"),
    // IO
    ("telemetry",        "BASE config"),
    ("runtime",          "BASE config telemetry"),
    ("store",            "BASE config telemetry runtime"),
    ("models",           "BASE config telemetry runtime store"),
    // Storage
    ("STORAGE",          "CORE IO"),
    ("access_log",       "BASE store format"),
    // Engine
    ("peers",            "CORE IO"),
    ("namespace",        "CORE IO STORAGE peers"),
    ("read maintain",    "CORE IO STORAGE peers namespace"),
    ("catalog",          "CORE IO STORAGE namespace maintain"),
    ("write",            "CORE IO segment peers namespace read maintain catalog"),
    ("repair",           "CORE IO STORAGE namespace maintain catalog"),
    ("history",          "CORE IO STORAGE access_log namespace read maintain write catalog"),
    ("fleet_member",     "CORE IO peers namespace read maintain write catalog"),
    ("background",       "CORE IO namespace read maintain write catalog history"),
    ("engine",           "CORE IO peers namespace read maintain write catalog repair history fleet_member background"),
    ("node",             "CORE IO engine background"),
    ("db",               "CORE IO access_log engine background node"),
    // All its files are tests, which may import any lower layer.
    ("tests",            ""),
    // Service. `files` needs `format` to import segment files. `wire` needs `runtime` for the memory meter, `rows` for stored JSON, and
    // `text` for highlights.
    ("files",            "BASE rows format"),
    ("access",           "BASE config runtime store filter format fleet access_log"),
    ("tenancy",          "BASE config runtime store query format engine access"),
    ("wire",             "BASE config runtime models rows text filter query format fleet engine files access tenancy"),
    ("import",           "BASE config runtime query engine node files tenancy wire"),
    ("service",          "BASE ENGINE config telemetry runtime models query format fleet access tenancy wire import"),
    // Applications, whose manifests list their imports
    ("APPLICATIONS",     ""),
    // Server. `observability` needs `runtime` for a timer.
    ("observability",    "BASE config telemetry runtime"),
    ("mcp",              "BASE config telemetry documents tenancy wire service"),
    ("http",             "BASE config telemetry runtime query format fleet engine access tenancy wire import service client qdrant mcp"),
    ("grpc",             "BASE telemetry runtime filter query engine tenancy wire import service qdrant http"),
    ("cli",              "CORE IO STORAGE ENGINE API APPLICATIONS observability mcp http grpc"),
    // Python
    ("binding",          "BASE config runtime models query engine files documents tenancy wire import service observability http cli"),
];

/// Abbreviations for sets of modules in [`LAYERS`].
#[rustfmt::skip]
const GROUPS: &[(&str, &str)] = &[
    ("BASE",    "error types"),
    ("CORE",    "BASE rows vector text filter index lsm query format fleet"),
    ("IO",      "config telemetry runtime store models"),
    ("STORAGE", "wal manifest segment"),
    ("ENGINE",  "engine background node db"),
    ("API",     "files access tenancy wire import service"),
];

/// The first segments of paths that start at the root of one of our crates.
const CRATE_ROOTS: &[&str] = &[
    "crate",
    "elacsym_types",
    "elacsym_vector",
    "elacsym_store",
    "elacsym_core",
    "elacsym_engine",
    "elacsym_api",
    "elacsym",
];

/// The modules in a list of modules and groups.
fn expand(names: &str) -> Vec<&str> {
    let members = |name| match GROUPS.iter().find(|(group, _)| *group == name) {
        _ if name == "APPLICATIONS" => APPLICATIONS.to_vec(),
        Some((_, members)) => expand(members),
        None => vec![name],
    };
    names.split_whitespace().flat_map(members).collect()
}

/// The module's row in [`LAYERS`].
fn layer_of(module: &str) -> Option<usize> {
    LAYERS
        .iter()
        .position(|(modules, _)| expand(modules).contains(&module))
}

/// Checks that imports follow [`LAYERS`]. Tests may import any lower layer, and `tests`, to build their fixtures.
pub(crate) fn check_imports(path: &str, text: &str) -> Vec<String> {
    let is_root = |module: &str| matches!(module, "lib" | "main") || is_example(path);
    let Some(module) = module_of(path).filter(|module| !is_root(module)) else {
        return Vec::new();
    };
    if APPLICATIONS.contains(&module) {
        return Vec::new();
    }
    let Some(layer) = layer_of(module) else {
        return vec![format!(
            "{path}: `{module}` has no layer: add it to the table"
        )];
    };
    let imports = expand(LAYERS[layer].1);
    let (shipped, tests) = split_tests(&code_only(text));
    let mut violations = Vec::new();
    for (part, is_test) in [(&shipped, is_test_file(path)), (&tests, true)] {
        for (name, line) in named_modules(path, part) {
            let Some(target) = layer_of(name) else {
                continue;
            };
            let is_fixture = is_test && (target < layer || name == "tests");
            let allowed = name == module || imports.contains(&name) || is_fixture;
            if !allowed {
                violations.push(format!("{path}:{line}: `{module}` may not import `{name}`"));
            }
        }
    }
    violations
}

/// Checks that each inherent `impl` in shipped code is in the top-level module that defines its type.
///
/// Calling a method needs no import, so an `impl` elsewhere would hide a dependency from [`check_imports`]. Types are
/// matched by name within their crate.
pub(crate) fn check_impls(files: &Tree) -> Vec<String> {
    let sources: Vec<_> = files
        .iter()
        .filter(|(path, _)| is_shipped(path))
        .filter_map(|(path, text)| Some((path, module_of(path)?, split_tests(&code_only(text)).0)))
        .collect();
    let mut definitions: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for (path, module, code) in &sources {
        for (name, _) in declarations(code, &["struct", "enum", "union", "trait"]) {
            definitions
                .entry((crate_of(path), name))
                .or_default()
                .insert(module);
        }
    }
    let mut violations = Vec::new();
    for (path, module, code) in &sources {
        for (name, at) in inherent_impls(code) {
            let owners = definitions.get(&(crate_of(path), name));
            if let Some(owners) = owners.filter(|owners| !owners.contains(module)) {
                let line = line_of(code, at);
                violations.push(format!(
                    "{path}:{line}: `impl {name}` belongs in {owners:?}"
                ));
            }
        }
    }
    violations
}

/// Top-level modules that `code` names, with their lines: `crate::a`, `crate::{a, b}`, `super::..::a`.
fn named_modules<'a>(path: &str, code: &'a str) -> Vec<(&'a str, usize)> {
    let mut found = Vec::new();
    let is_in_api = crate_of(path) == Some("api");
    for &root in CRATE_ROOTS {
        let is_api = root == "elacsym_api" || (root == "crate" && is_in_api);
        for at in words(code, root) {
            let Some(rest) = code[at + root.len()..].strip_prefix("::") else {
                continue;
            };
            for name in first_names(rest) {
                // The types at the root of `elacsym_api` are re-exports from `service`.
                let module = if is_api && name.starts_with(char::is_uppercase) {
                    "service"
                } else if root == "elacsym_vector" {
                    "vector"
                } else {
                    name
                };
                found.push((module, line_of(code, at)));
            }
        }
    }
    for &application in APPLICATIONS {
        for at in words(code, &format!("elacsym_{application}")) {
            found.push((application, line_of(code, at)));
        }
    }
    for at in words(code, "super") {
        if code[..at].ends_with("super::") {
            continue;
        }
        let chain = &code[at..];
        let supers = chain
            .split("::")
            .take_while(|part| *part == "super")
            .count();
        if supers == depth_of(path) {
            let line = line_of(code, at);
            let rest = &chain[supers * "super::".len()..];
            found.extend(first_names(rest).into_iter().map(|name| (name, line)));
        }
    }
    found.dedup();
    found
}

/// The number of `super` steps from the module in `path` to the crate root.
fn depth_of(path: &str) -> usize {
    let inner = path.trim_start_matches("src/").trim_end_matches(".rs");
    inner.split('/').filter(|part| *part != "mod").count() - 1
}

/// The first names of a path tail: `a::b` gives `a`; `{a::b, c}` gives `a`, `c`.
fn first_names(rest: &str) -> Vec<&str> {
    paths(rest).iter().map(|path| path[0]).collect()
}

#[test]
fn layer_table_lists_each_module_once_and_allows_only_downward_imports() {
    let mut below = BTreeSet::new();
    for (modules, imports) in LAYERS {
        for import in expand(imports) {
            assert!(
                below.contains(import),
                "`{import}` is not below `{modules}`"
            );
        }
        for module in expand(modules) {
            assert!(below.insert(module), "`{module}` is listed twice");
        }
    }
}

#[test]
fn lint_reports_an_import_from_a_higher_layer() {
    let found = check_imports("src/core/lsm/state.rs", "use crate::store::Bucket;\n");
    assert_eq!(
        found,
        ["src/core/lsm/state.rs:1: `lsm` may not import `store`"]
    );
}

#[test]
fn lint_reports_an_import_between_peer_modules_of_one_layer() {
    let text = "use crate::{\n    error::{Error, Result},\n    manifest::load,\n};\n";
    assert_eq!(check_imports("src/engine/wal/append.rs", text).len(), 1);
    let text = "use crate::{error::Error, store::Bucket, types};\n";
    assert_eq!(check_imports("src/engine/wal/append.rs", text), [""; 0]);
}

#[test]
fn lint_reports_a_forbidden_import_by_inline_path_or_super() {
    let text = "fn f() { crate::http::router() }\n";
    assert_eq!(check_imports("src/engine/wal/mod.rs", text).len(), 1);
    let text = "use super::super::store::Bucket;\n";
    assert_eq!(check_imports("src/core/filter/eval.rs", text).len(), 1);
    assert_eq!(
        check_imports("src/core/filter/eval.rs", "use super::store;\n"),
        [""; 0]
    );
}

#[test]
fn import_lint_ignores_paths_in_comments_and_strings() {
    let text = "// crate::store\n/* crate::wal */\nconst A: &str = \"crate::http\";\n";
    assert_eq!(check_imports("src/core/lsm/mod.rs", text), [""; 0]);
}

#[test]
fn tests_may_import_only_lower_layers() {
    let inline = "#[cfg(test)]\nmod tests {\n    use crate::store::Bucket;\n}\n";
    assert_eq!(check_imports("src/server/http/mod.rs", inline), [""; 0]);
    assert_eq!(
        check_imports("src/server/http/tests.rs", "use crate::store::Bucket;\n"),
        [""; 0]
    );
    assert_eq!(check_imports("src/core/lsm/mod.rs", inline).len(), 1);
    let shipped = "use crate::store::Bucket;\n";
    assert_eq!(check_imports("src/server/http/mod.rs", shipped).len(), 1);
}

#[test]
fn lint_reports_a_module_missing_from_the_layer_table() {
    assert_eq!(check_imports("src/core/helpers/mod.rs", "").len(), 1);
}

#[test]
fn lint_reports_an_inherent_impl_outside_the_module_of_its_type() {
    let files = tree::of(&[
        ("src/engine/manifest/mod.rs", "pub struct Bucket;"),
        ("src/engine/manifest/load.rs", "impl Bucket {}"),
        ("src/engine/segment/mod.rs", "enum Bucket {} impl Bucket {}"),
        ("src/engine/wal/mod.rs", "impl Log for Bucket {}"),
        ("src/engine/wal/tests.rs", "struct Bucket; impl Bucket {}"),
        ("src/engine/wal/append.rs", "\nimpl Bucket {}"),
    ]);
    assert_eq!(
        check_impls(&files),
        [r#"src/engine/wal/append.rs:2: `impl Bucket` belongs in {"manifest", "segment"}"#]
    );
}

#[test]
fn lint_reports_a_forbidden_import_through_a_crate_name() {
    let text = "use elacsym_engine::store::Bucket;\nuse elacsym_core::{lsm, types};\n";
    assert_eq!(check_imports("src/server/http/mod.rs", text).len(), 2);
}

#[test]
fn import_lint_treats_the_vector_crate_as_one_module() {
    let text = "use crate::{kernel, types};\nuse elacsym_store::runtime;\n";
    assert_eq!(
        check_imports("src/vector/ivf/mod.rs", text),
        ["src/vector/ivf/mod.rs:2: `vector` may not import `runtime`"]
    );
    let text = "use elacsym_vector::{TopK, kernel};\nuse elacsym_types::error;\n";
    assert_eq!(
        check_imports("src/core/lsm/state.rs", text),
        ["src/core/lsm/state.rs:1: `lsm` may not import `vector`"]
    );
}

#[test]
fn import_lint_assigns_root_types_of_the_api_crate_to_the_service_module() {
    let text = "use elacsym_api::{Caller, Tenant};\n";
    assert_eq!(check_imports("src/server/http/mod.rs", text), [""; 0]);
    assert_eq!(
        check_imports("src/server/observability/log.rs", text),
        ["src/server/observability/log.rs:1: `observability` may not import `service`"]
    );
    let text = "use crate::Tenant;\n";
    assert_eq!(check_imports("src/api/wire/mod.rs", text).len(), 1);
}

#[test]
fn lint_reports_an_adapter_that_imports_an_application_outside_its_row() {
    let text = "use elacsym_documents::DocumentReader;\n";
    assert_eq!(check_imports("src/server/http/mod.rs", text).len(), 1);
    assert_eq!(check_imports("src/server/cli/mod.rs", text), [""; 0]);
}

#[test]
fn only_tests_may_import_the_test_module() {
    let text = "use crate::tests::Rig;\n";
    assert_eq!(check_imports("src/engine/read/tests.rs", text), [""; 0]);
    assert_eq!(check_imports("src/engine/read/mod.rs", text).len(), 1);
}
