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
    let explicit = filter.split(',').map(str::trim);
    let paths = explicit
        .clone()
        .filter_map(|directive| directive.strip_prefix("elacsym::"));
    let implied: Vec<String> = paths.flat_map(aliases).collect();
    let mut directives = Vec::new();
    for (target, module) in COVERED_MODULES {
        let sources = implied.iter().map(String::as_str).chain(explicit.clone());
        directives.extend(sources.filter_map(|directive| retarget(directive, target, module)));
    }
    directives.extend(implied);
    directives.push(filter.to_owned());
    directives.join(",")
}

/// Replaces `target` by `module` in a directive that names it or one of its submodules.
fn retarget(directive: &str, target: &str, module: &str) -> Option<String> {
    let rest = directive.strip_prefix(target)?;
    let is_whole_name = split_module(rest).0.is_empty();
    is_whole_name.then(|| format!("{module}{rest}"))
}

/// The directives that `elacsym::{directive}` implies. Those for modules that do not exist match nothing.
fn aliases(directive: &str) -> Vec<String> {
    match split_module(directive) {
        ("namespace", rest) => {
            let nested = NAMESPACE_MODULES
                .iter()
                .map(|module| format!("elacsym_engine::{module}{rest}"));
            let top_level = rest
                .strip_prefix("::")
                .filter(|child| NAMESPACE_MODULES.contains(&split_module(child).0))
                .map(|child| format!("elacsym_engine::{child}"));
            nested.chain(top_level).collect()
        }
        ("cli", rest) => vec![format!("elacsym_engine::db{rest}")],
        ("telemetry", rest) => vec![
            format!("elacsym::observability{rest}"),
            format!("elacsym_engine::{directive}"),
        ],
        _ => vec![format!("elacsym_engine::{directive}")],
    }
}

/// Splits a directive after the first module of its target.
fn split_module(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find([':', '[', '=']).unwrap_or(directive.len()))
}
