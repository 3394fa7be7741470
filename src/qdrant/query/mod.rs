//! Searches: stages of engine queries, and the scores that are computed over their candidates.
//!
//! Owns: the order of stages, and Qdrant's formulas. Must not know: how a nearest search runs. Read `stage.rs` first, then `run.rs`.

mod examples;
mod formula;
mod fusion;
mod groups;
mod matrix;
mod order;
mod run;
mod stage;

use serde_json::{Map, Value, json};

pub use self::matrix::Matrix;
pub(super) use self::order::OrderBy;
use self::stage::{Ranking, Search};
use super::collection::Collection;
use super::field::Field;
use super::point::PointId;
use super::reads::DEFAULT_LIMIT;
use super::selection::Selection;
use super::vector::float_json;
use crate::error::{Error, Result};
use crate::types::WalSeq;
use elacsym_engine::query::reply::Row;

/// Searches of one batch.
const SEARCHES_MAX: usize = 1_024;

/// The form of the request for a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// The form of the query API.
    Query,
    /// The older one with `vector`.
    Search,
    /// The older one with `positive` and `negative`.
    Recommend,
}

/// The form of the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    /// The best points.
    Points,
    /// The best points for each of `searches`.
    Batch,
    /// The best points for each value at a path.
    Groups,
}

/// A point that a stage has found.
#[derive(Debug, Clone)]
pub(super) struct Hit {
    pub(super) row: Row,
    score: f64,
    pub(super) order_value: Option<Value>,
}

impl Hit {
    fn new(row: Row, score: f64) -> Self {
        Self {
            row,
            score,
            order_value: None,
        }
    }

    fn id(&self) -> PointId {
        PointId::stored(&self.row.id)
    }

    /// The version is the position of the log that was read, since rows do not tell their own.
    fn to_json(&self, selection: &Selection, seq: WalSeq) -> Value {
        let mut point = selection.record(&self.row);
        (point["version"], point["score"]) = (json!(seq), float_json(self.score as f32));
        if let Some(value) = &self.order_value {
            point["order_value"] = value.clone();
        }
        point
    }
}

fn restate_search(form: Form, request: &mut Value) -> Result<()> {
    if form == Form::Query {
        return Ok(());
    }
    let Some(fields) = request.as_object_mut() else {
        return Ok(());
    };
    let query = if form == Form::Recommend {
        let input = ["positive", "negative", "strategy"]
            .into_iter()
            .filter_map(|name| fields.remove_entry(name));
        json!({"recommend": Map::from_iter(input)})
    } else {
        match fields.remove("vector") {
            Some(Value::Object(mut named)) if named.contains_key("vector") => {
                fields.insert("using".to_owned(), named.remove("name").unwrap_or_default());
                named.remove("vector").unwrap_or_default()
            }
            Some(vector @ Value::Array(_)) => vector,
            _ => {
                return Err(Error::invalid(
                    "`vector`: expected a list of numbers, or an object with `name` and `vector`",
                ));
            }
        }
    };
    fields.insert("query".to_owned(), query);
    if let Some(limit) = fields.remove("top") {
        fields.entry("limit").or_insert(limit);
    }
    Ok(())
}

/// Restates each search of a request in the form of the query API.
pub(super) fn restate(form: Form, reply: Reply, request: &mut Value) -> Result<()> {
    if reply != Reply::Batch {
        return restate_search(form, request);
    }
    let searches = request.get_mut("searches").and_then(Value::as_array_mut);
    let mut searches = searches.into_iter().flatten();
    searches.try_for_each(|search| restate_search(form, search))
}

/// Runs a request after [`restate`].
pub(super) async fn run(
    collection: &Collection,
    form: Form,
    reply: Reply,
    request: &Field<'_>,
) -> Result<Value> {
    let searches = match reply {
        Reply::Points => return points(collection, form, request).await,
        Reply::Groups => return groups::run(collection, request).await,
        Reply::Batch => request.required("searches")?,
    };
    if searches.items()?.len() > SEARCHES_MAX {
        return Err(searches.invalid(format_args!("expected at most {SEARCHES_MAX}, found more")));
    }
    collection.count_as_requests(searches.items()?.len())?;
    let mut replies = Vec::new();
    for search in searches.items()? {
        replies.push(points(collection, form, &search).await?);
    }
    Ok(replies.into())
}

async fn points(collection: &Collection, form: Form, request: &Field<'_>) -> Result<Value> {
    let selection = Selection::parse(request, &collection.spaces, false)?;
    let limit = request
        .optional("limit", Field::positive_count)?
        .unwrap_or(DEFAULT_LIMIT);
    let offset = request.optional("offset", Field::count)?.unwrap_or(0);
    let search = Search::parse(collection, request).await?;
    // Any sample of a collection is as good as the one after it.
    let offset =
        if matches!(search.stage.ranking, Ranking::Random) && search.stage.earlier.is_empty() {
            0
        } else {
            offset
        };
    let hits = search
        .run(
            collection,
            None,
            offset.saturating_add(limit),
            selection.attributes(),
        )
        .await?;
    let seq = collection.seq;
    let render = move || {
        Ok(Value::from_iter(
            hits.iter()
                .skip(offset)
                .map(|hit| hit.to_json(&selection, seq)),
        ))
    };
    let points = collection.compute(render).await?;
    Ok(if form == Form::Query {
        Value::from_iter([("points", points)])
    } else {
        points
    })
}
