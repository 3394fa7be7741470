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

/// Adds directives for the modules behind each `elacsym::` target. They come first, so that explicit ones override them.
pub(super) fn expand(filter: &str) -> String {
    let paths = filter
        .split(',')
        .filter_map(|directive| directive.trim().strip_prefix("elacsym::"));
    let mut directives: Vec<String> = paths.flat_map(aliases).collect();
    directives.push(filter.to_owned());
    directives.join(",")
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
