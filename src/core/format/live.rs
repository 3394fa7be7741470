//! Empty markers of the live names, by which a listing passes over deleted ones. Format: `docs/format/paths.md`.
//!
//! A marker precedes the record that binds its name, and goes only after the next record. Every live name thus has one.

use crate::types::NamespaceName;

/// The format level of a store in which every live name has a marker.
pub const LEVEL: u16 = 17;
/// Prefix of the markers, which sort as their names do.
pub const LIVE: &str = "live/";

/// The text that precedes the markers of a name, and follows those of all earlier names.
pub fn prefix(name: &NamespaceName) -> String {
    format!("{LIVE}{name}!")
}

/// The marker for a binding record of a name.
pub fn marker(name: &NamespaceName, record: u64) -> String {
    format!("{}{record:08}", prefix(name))
}

/// Parses the name of a marker.
pub fn parse_name(key: &str) -> Option<NamespaceName> {
    let (name, _) = key.strip_prefix(LIVE)?.split_once('!')?;
    NamespaceName::parse(name).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_keep_their_keys_and_the_order_of_their_names() {
        let [short, long] = ["a", "a-b"].map(|name| NamespaceName::parse(name).expect("a name"));
        assert_eq!(marker(&short, 3), "live/a!00000003");
        assert!(marker(&short, 3) < prefix(&long));
        assert_eq!(parse_name(&marker(&long, 1)), Some(long));
    }
}
