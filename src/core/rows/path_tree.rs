//! Many paths into JSON as one tree, so that applying them all takes one walk of a value.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::error::cancellation::checkpoint;
use crate::types::json::{JsonPath, Step};

/// A set of paths, joined at their common beginnings.
#[derive(Debug, Clone, Default)]
pub struct PathTree {
    /// Whether a path ends here.
    is_end: bool,
    keys: BTreeMap<String, PathTree>,
    elements: BTreeMap<usize, PathTree>,
    each: Option<Box<PathTree>>,
}

impl PathTree {
    /// Adds a path.
    pub fn insert(&mut self, path: &JsonPath) {
        checkpoint();
        let mut node = self;
        for step in &path.0 {
            node = match step {
                Step::Key(key) => node.keys.entry(key.clone()).or_default(),
                Step::Element(position) => node.elements.entry(*position).or_default(),
                Step::Each => node.each.get_or_insert_default(),
            };
        }
        node.is_end = true;
    }

    /// Applies [`JsonEdit::Remove`](crate::types::json::JsonEdit::Remove) for every path.
    pub fn remove_from(&self, value: &mut Json) {
        checkpoint();
        match value {
            Json::Object(entries) if !self.keys.is_empty() => entries.retain(|key, inner| {
                let Some(node) = self.keys.get(key) else {
                    return true;
                };
                node.remove_from(inner);
                !node.is_end
            }),
            Json::Array(items) => {
                if let Some(node) = &self.each {
                    if node.is_end {
                        items.clear();
                    }
                    items.iter_mut().for_each(|item| node.remove_from(item));
                }
                for (position, node) in self.elements.range(..items.len()) {
                    node.remove_from(&mut items[*position]);
                }
            }
            _ => {}
        }
    }

    /// Keeps what the paths lead to, and what lies on their way. The position of an element selects nothing.
    pub fn keep_in(&self, value: &mut Json) {
        if self.is_end {
            return;
        }
        let keep_inner = |node: Option<&Self>, inner: &mut Json| {
            node.inspect(|node| node.keep_in(inner)).is_some()
        };
        match value {
            Json::Object(entries) => {
                entries.retain(|key, inner| keep_inner(self.keys.get(key), inner))
            }
            Json::Array(items) => items.retain_mut(|item| keep_inner(self.each.as_deref(), item)),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tree_of(paths: &[&str]) -> PathTree {
        let mut tree = PathTree::default();
        for path in paths {
            tree.insert(&JsonPath::parse(path).expect("a path"));
        }
        tree
    }

    fn sample() -> Json {
        json!({"a": {"b": 1, "c": 2}, "l": [{"x": 1, "y": 2}, {"x": 3, "y": 4}, 5], "m": [1]})
    }

    #[test]
    fn removal_takes_keys_and_empties_lists_but_never_takes_one_element() {
        let mut value = sample();
        tree_of(&[
            "a.b", "l[].x", "l[1].y", "l[2]", "l[9].y", "m[]", "absent.b",
        ])
        .remove_from(&mut value);
        assert_eq!(
            value,
            json!({"a": {"c": 2}, "l": [{"y": 2}, {}, 5], "m": []})
        );
        tree_of(&["a.c", "a"]).remove_from(&mut value);
        assert_eq!(value.get("a"), None);
    }

    #[test]
    fn selection_keeps_whole_values_at_its_ends() {
        let mut value = sample();
        tree_of(&["a.b", "a", "l[].x", "m[0]"]).keep_in(&mut value);
        assert_eq!(
            value,
            json!({"a": {"b": 1, "c": 2}, "l": [{"x": 1}, {"x": 3}, 5], "m": []})
        );
    }
}
