//! The parts of a point that a reply has. Pure.

use serde_json::{Map, Value};

use super::collection::PAYLOAD;
use super::field::Field;
use super::point::PointId;
use super::vector::{Space, Vector};
use crate::error::{Error, Result};
use crate::rows::json;
use crate::rows::path_tree::PathTree;
use crate::types::Value as Stored;
use crate::types::json::Step;
use elacsym_engine::query::reply::Row;

#[derive(Debug, Clone)]
enum Keys {
    None,
    Only(PathTree),
    Except(PathTree),
}

/// `with_payload` and `with_vector`.
#[derive(Debug, Clone)]
pub(super) struct Selection {
    keys: Keys,
    /// `None` if no vector was asked for.
    spaces: Option<Vec<Space>>,
}

/// Finds the vectors of a name. Errors: `InvalidRequest`, in the words that clients look for.
pub(super) fn find_space<'a>(spaces: &'a [Space], name: &str) -> Result<&'a Space> {
    let space = spaces.iter().find(|space| space.name == name);
    space.ok_or_else(|| Error::invalid(format!("Not existing vector name error: {name:.200}")))
}

/// The payload of a row, which is empty if it has none.
pub(super) fn payload_of(row: &Row) -> Value {
    match row.attribute(PAYLOAD) {
        Some(Stored::String(text)) => json::parse(text).filter(Value::is_object),
        _ => None,
    }
    .unwrap_or_else(|| Map::new().into())
}

/// Reads a list of paths. In Qdrant, the position of an element excludes nothing, and includes only what lies before it.
fn path_tree(list: &Field<'_>, is_included: bool) -> Result<PathTree> {
    let mut tree = PathTree::default();
    for item in list.items()? {
        let path = item.json_path()?;
        if is_included || !path.0.iter().any(|step| matches!(step, Step::Element(_))) {
            tree.insert(&path);
        }
    }
    Ok(tree)
}

impl Selection {
    pub(super) fn parse(
        request: &Field<'_>,
        spaces: &[Space],
        has_payload_by_default: bool,
    ) -> Result<Self> {
        let all_or_none = |is_wanted| {
            if is_wanted {
                Keys::Except(PathTree::default())
            } else {
                Keys::None
            }
        };
        let keys = match request.get("with_payload") {
            None => all_or_none(has_payload_by_default),
            Some(field) => match field.value {
                Value::Bool(is_wanted) => all_or_none(*is_wanted),
                Value::Array(_) => Keys::Only(path_tree(&field, true)?),
                _ => match field.one_of(&["include", "exclude"])? {
                    ("include", list) => Keys::Only(path_tree(&list, true)?),
                    (_, list) => Keys::Except(path_tree(&list, false)?),
                },
            },
        };
        let spaces = match request
            .get("with_vector")
            .or_else(|| request.get("with_vectors"))
        {
            None => None,
            Some(field) if field.value.is_array() => {
                let mut chosen = field.list(|name| find_space(spaces, name.text()?))?;
                chosen.sort_by_key(|space| &space.name);
                chosen.dedup_by_key(|space| &space.name);
                Some(chosen.into_iter().cloned().collect())
            }
            Some(field) => field.flag()?.then(|| spaces.to_vec()),
        };
        Ok(Self { keys, spaces })
    }

    /// The attributes that it needs.
    pub(super) fn attributes(&self) -> Vec<String> {
        let payload = (!matches!(self.keys, Keys::None)).then(|| PAYLOAD.to_owned());
        payload
            .into_iter()
            .chain(
                self.spaces
                    .iter()
                    .flatten()
                    .map(|space| space.attribute.clone()),
            )
            .collect()
    }

    /// A point with its id and the selected parts.
    pub(super) fn record(&self, row: &Row) -> Value {
        let mut record = Map::new();
        record.insert("id".to_owned(), PointId::stored(&row.id).to_json());
        match &self.keys {
            Keys::None => {}
            Keys::Only(paths) => {
                let mut payload = payload_of(row);
                paths.keep_in(&mut payload);
                record.insert(PAYLOAD.to_owned(), payload);
            }
            Keys::Except(paths) => {
                let mut payload = payload_of(row);
                paths.remove_from(&mut payload);
                record.insert(PAYLOAD.to_owned(), payload);
            }
        }
        if let Some(spaces) = &self.spaces {
            let named = |space: &Space| {
                Some((
                    space.name.clone(),
                    Vector::stored(row.attribute(&space.attribute)?)?.to_json(),
                ))
            };
            let mut vectors = Map::from_iter(spaces.iter().filter_map(named));
            let unnamed = (vectors.len() == 1).then(|| vectors.remove("")).flatten();
            record.insert("vector".to_owned(), unnamed.unwrap_or(vectors.into()));
        }
        record.into()
    }
}
