//! Aliases for log targets: filters name a part as `elacsym::wal`, whichever crate and module implements it.

/// The engine modules that `elacsym::namespace` covers.
const NAMESPACE_MODULES: [&str; 7] = [
    "namespace",
    "catalog",
    "write",
    "read",
    "maintain",
    "repair",
    "engine",
];

/// Targets, and the modules elsewhere that they cover too, with all submodules. A narrower target follows the wider one, so that
/// it overrides it.
const COVERED_MODULES: [(&str, &str); 9] = [
    // `store`, `config`, `runtime` and `telemetry`.
    ("elacsym_engine", "elacsym_store"),
    ("elacsym_engine::db", "elacsym_engine::node"),
    ("elacsym_engine::db::node", "elacsym_engine::node"),
    ("elacsym::access", "elacsym_api::access"),
    ("elacsym::tenancy", "elacsym_api::tenancy"),
    ("elacsym::files", "elacsym_api::files"),
    ("elacsym::http", "elacsym_api::service"),
    ("elacsym::http", "elacsym_api::import"),
    ("elacsym::http::bulk", "elacsym_api::import"),
];

/// Adds directives for the modules behind each target. They come first, so that explicit ones override them.
pub(super) fn expand(filter: &str) -> String {
    let explicit_directives = filter.split(',').map(str::trim);
    let paths = explicit_directives
        .clone()
        .filter_map(|directive| directive.strip_prefix("elacsym::"));
    let implied_directives: Vec<String> = paths.flat_map(aliases).collect();
    let mut directives = Vec::new();
    for (target, module) in COVERED_MODULES {
        let sources = implied_directives
            .iter()
            .map(String::as_str)
            .chain(explicit_directives.clone());
        directives.extend(sources.filter_map(|directive| retarget(directive, target, module)));
    }
    directives.extend(implied_directives);
    directives.push(filter.to_owned());
    directives.join(",")
}

/// Replaces `target` by `module` in a directive that names it or one of its submodules.
fn retarget(directive: &str, target: &str, module: &str) -> Option<String> {
    let suffix = directive.strip_prefix(target)?;
    let is_whole_name = split_module(suffix).0.is_empty();
    is_whole_name.then(|| format!("{module}{suffix}"))
}

/// The directives that `elacsym::{directive}` implies. Those for modules that do not exist match nothing.
fn aliases(directive: &str) -> Vec<String> {
    match split_module(directive) {
        ("namespace", suffix) => {
            let nested_targets = NAMESPACE_MODULES
                .iter()
                .map(|module| format!("elacsym_engine::{module}{suffix}"));
            let top_level_target = suffix
                .strip_prefix("::")
                .filter(|child| NAMESPACE_MODULES.contains(&split_module(child).0))
                .map(|child| format!("elacsym_engine::{child}"));
            nested_targets.chain(top_level_target).collect()
        }
        ("cli", suffix) => vec![format!("elacsym_engine::db{suffix}")],
        ("telemetry", suffix) => vec![
            format!("elacsym::observability{suffix}"),
            format!("elacsym_engine::{directive}"),
        ],
        _ => vec![format!("elacsym_engine::{directive}")],
    }
}

/// Splits a directive after the first module of its target.
fn split_module(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find([':', '[', '=']).unwrap_or(directive.len()))
}
