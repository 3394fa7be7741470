//! The stored form of a list of segments: only the first that a tree covers lists the tree's files.
//!
//! A tree has files in proportion to its rows, as there are segments, so repeating them would grow with the square.

use std::borrow::{Borrow, Cow};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

use super::segment::{Segment, TreeFiles, VectorIndex};

/// Serialises segments, for `#[serde(with)]`. Errors: the serialiser's.
pub(super) fn serialize<S: Serializer>(
    segments: &[impl Borrow<Segment>],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut listed_keys = BTreeSet::new();
    serializer.collect_seq(segments.iter().map(|segment| {
        let segment: &Segment = segment.borrow();
        let mut stored = Cow::Borrowed(segment);
        for (position, indexed) in segment.vector_indexes.iter().enumerate() {
            if indexed.index.tree.is_some() && !listed_keys.insert(indexed.index.key()) {
                stored.to_mut().vector_indexes[position].index =
                    Arc::new(without_files(&indexed.index));
            }
        }
        stored
    }))
}

/// Deserialises segments, for `#[serde(with)]`. Errors: also for a tree whose files no earlier segment lists.
pub(super) fn deserialize<'de, D: Deserializer<'de>, T: From<Segment>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    let mut segments = Vec::<Segment>::deserialize(deserializer)?;
    let mut trees: BTreeMap<String, Arc<VectorIndex>> = BTreeMap::new();
    for indexed in segments
        .iter_mut()
        .flat_map(|segment| &mut segment.vector_indexes)
    {
        let (index, key) = (&indexed.index, indexed.index.key());
        match (&index.tree, trees.get(key)) {
            (None, _) => {}
            (Some(tree), None) if !tree.pages.is_empty() => {
                drop(trees.insert(key.to_owned(), Arc::clone(index)))
            }
            (Some(_), Some(listed)) if **index == without_files(listed) => {
                indexed.index = Arc::clone(listed)
            }
            _ => {
                return Err(D::Error::custom(format!(
                    "the files of `{key}` must be listed once, in its first segment"
                )));
            }
        }
    }
    Ok(segments.into_iter().map(T::from).collect())
}

fn without_files(index: &VectorIndex) -> VectorIndex {
    VectorIndex {
        directory: index.directory.clone(),
        leaves: Vec::new(),
        tree: index.tree.as_ref().map(|tree| TreeFiles {
            pages: Vec::new(),
            ..*tree
        }),
        ..*index
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::lsm::tests::segment;
    use crate::lsm::vector_index::tests::index;
    use crate::lsm::{IndexedRows, RowNumbers};

    fn covered_segments() -> Vec<Segment> {
        let mut index = index("root", 30);
        Arc::make_mut(&mut index).tree = Some(TreeFiles {
            pages: index.leaves.clone(),
            room: 5,
            lists_branches: true,
        });
        let covered = |n| Segment {
            vector_indexes: vec![IndexedRows {
                index: Arc::clone(&index),
                rows: 10,
                numbering: RowNumbers::From(10 * n),
            }],
            ..segment(1, n)
        };
        (0..3).map(covered).collect()
    }

    fn stored(segments: &[Segment]) -> Value {
        serialize(segments, serde_json::value::Serializer).expect("JSON")
    }

    #[test]
    fn files_of_a_tree_are_stored_once_and_read_back_for_every_segment() {
        let segments = covered_segments();
        let stored = stored(&segments);
        assert_eq!(stored.to_string().matches("root leaves").count(), 2);
        assert_eq!(deserialize::<_, Segment>(stored).expect("a list"), segments);
    }

    #[test]
    fn list_is_refused_if_the_files_of_its_tree_are_missing_late_or_repeated() {
        let stored = stored(&covered_segments());
        for order in [&[1, 2][..], &[1, 0], &[0, 0]] {
            let changed = Value::from_iter(order.iter().map(|at| stored[*at].clone()));
            assert!(deserialize::<_, Segment>(changed).is_err(), "{order:?}");
        }
    }
}
