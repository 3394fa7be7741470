//! The reads without a score: points by id, pages, counts and facets.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::collection::{Collection, PAYLOAD};
use super::field::Field;
use super::point::PointId;
use super::query::OrderBy;
use super::selection::{Selection, payload_of};
use crate::error::{Error, Result};
use crate::types::filter::{CompareOp, Filter};
use crate::types::json::JsonPath;
use crate::types::limits;
use elacsym_engine::query::reply::Row;

/// Points or values of a reply, unless the request says otherwise.
pub(super) const DEFAULT_LIMIT: usize = 10;

/// A value by which points are counted or grouped.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Bool(bool),
    Integer(i128),
    Text(String),
}

impl Key {
    pub(super) fn of(value: &Value) -> Option<Self> {
        match value {
            Value::Bool(flag) => Some(Self::Bool(*flag)),
            Value::Number(number) => number.as_i128().map(Self::Integer),
            Value::String(text) => Some(Self::Text(text.clone())),
            _ => None,
        }
    }

    pub(super) fn to_json(&self) -> Value {
        match self {
            Self::Bool(flag) => (*flag).into(),
            Self::Integer(integer) => serde_json::Number::from_i128(*integer).into(),
            Self::Text(text) => text.as_str().into(),
        }
    }
}

/// A float without a fraction as the integer that an `integer` index takes it for.
fn whole_float(value: &Value) -> Option<i64> {
    let float = value.as_f64().filter(|_| value.is_f64())?;
    (float as i64 as f64 == float).then_some(float as i64)
}

/// The number of points with each value at a path.
struct Facet {
    path: JsonPath,
    /// Only values of the index's type count.
    index_type: Option<String>,
    counts: BTreeMap<Key, u64>,
    n_bytes: usize,
}

impl Facet {
    fn key_of(&self, value: &Value) -> Option<Key> {
        let index_type = self.index_type.as_deref();
        if let (Some("integer"), Some(integer)) = (index_type, whole_float(value)) {
            return Some(Key::Integer(integer.into()));
        }
        match (index_type, Key::of(value)?) {
            (Some("uuid"), Key::Text(text)) => uuid::Uuid::parse_str(&text)
                .ok()
                .map(|id| Key::Text(id.to_string())),
            (None, key)
            | (Some("keyword"), key @ Key::Text(_))
            | (Some("integer"), key @ Key::Integer(_))
            | (Some("bool"), key @ Key::Bool(_)) => Some(key),
            _ => None,
        }
    }

    fn count(&mut self, row: &Row) -> Result<()> {
        let payload = payload_of(row);
        let keys = BTreeSet::from_iter(
            self.path
                .elements(&payload)
                .filter_map(|value| self.key_of(value)),
        );
        for key in keys {
            let text_bytes = if let Key::Text(text) = &key {
                text.len()
            } else {
                0
            };
            let count = self.counts.entry(key).or_default();
            if *count == 0 {
                self.n_bytes += size_of::<(Key, u64)>() + text_bytes;
            }
            *count += 1;
        }
        if self.n_bytes > limits::GROUPED_KEY_BYTES_MAX {
            return Err(Error::invalid(format!(
                "the distinct values of a facet have at most {} bytes, found more: add a filter",
                limits::GROUPED_KEY_BYTES_MAX
            )));
        }
        Ok(())
    }
}

impl Collection {
    /// The points that exist, in the order of the request.
    pub(super) async fn retrieve(&self, request: &Field<'_>) -> Result<Value> {
        request.refuse_shards()?;
        let ids = request.required("ids")?.list(PointId::parse)?;
        let selection = Selection::parse(request, &self.spaces, true)?;
        self.check_length(ids.len())?;
        let mut points = self.fetch(&ids, &selection.attributes()).await?;
        self.compute(move || {
            Ok(ids
                .iter()
                .filter_map(|id| points.remove(id))
                .map(|row| selection.record(&row))
                .collect())
        })
        .await
    }

    /// Returns a whole point. Errors: `NotFound`.
    pub(super) async fn point(&self, id: &str) -> Result<Value> {
        let id = id.parse::<u64>().map_or_else(|_| id.into(), Value::from);
        let missing = PointId::parse(&Field::root(&id))?.not_found();
        let mut points = self
            .retrieve(&Field::root(&json!({"ids": [id], "with_vector": true})))
            .await?;
        points.get_mut(0).map(Value::take).ok_or(missing)
    }

    pub(super) async fn scroll(&self, request: &Field<'_>) -> Result<Value> {
        request.refuse_shards()?;
        let selection = Selection::parse(request, &self.spaces, true)?;
        let limit = request
            .optional("limit", Field::positive_count)?
            .unwrap_or(DEFAULT_LIMIT);
        let (filter, start) = (
            self.filter(request, "filter")?,
            request.optional("offset", PointId::parse)?,
        );
        self.check_length(limit)?;
        if let Some(order) = request.optional("order_by", |field| OrderBy::parse(field, self))? {
            if start.is_some() {
                return Err(Error::invalid(
                    "`offset` cannot be combined with `order_by`: page with `start_from`, and a filter that leaves out the earlier ids",
                ));
            }
            let hits = order
                .run(self, filter, limit, selection.attributes(), true)
                .await?;
            let render = move || {
                let records = hits.into_iter().map(|hit| {
                    let mut record = selection.record(&hit.row);
                    record["order_value"] = hit.order_value.into();
                    record
                });
                Ok(json!({"points": Value::from_iter(records), "next_page_offset": null}))
            };
            return self.compute(render).await;
        }
        let filter = Filter::both(start.map(|id| id.compare(CompareOp::Gte)), filter);
        let mut rows = self
            .first_rows(filter, limit.saturating_add(1), &selection.attributes())
            .await?;
        let next = (rows.len() > limit)
            .then(|| rows.pop())
            .flatten()
            .map(|row| PointId::stored(&row.id).to_json());
        self.compute(move || {
            let mut page = json!({"next_page_offset": next});
            page["points"] = rows.iter().map(|row| selection.record(row)).collect();
            Ok(page)
        })
        .await
    }

    /// The count is exact, whatever the request allows.
    pub(super) async fn count_points(&self, request: &Field<'_>) -> Result<Value> {
        request.refuse_shards()?;
        Ok(json!({"count": self.count(self.filter(request, "filter")?).await?}))
    }

    pub(super) async fn facet(&self, request: &Field<'_>) -> Result<Value> {
        request.refuse_shards()?;
        let key = request.required("key")?;
        let (path, index_type) = (key.json_path()?, self.index_type(key.text()?));
        let limit = request
            .optional("limit", Field::positive_count)?
            .unwrap_or(DEFAULT_LIMIT);
        self.check_length(limit)?;
        let facet = Facet {
            path,
            index_type,
            counts: BTreeMap::new(),
            n_bytes: 0,
        };
        let filter = self.filter(request, "filter")?;
        let facet = self
            .scan(filter, &[PAYLOAD.to_owned()], facet, Facet::count)
            .await?;
        let mut counts = Vec::from_iter(facet.counts);
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let hits = counts
            .iter()
            .take(limit)
            .map(|(key, count)| json!({"value": key.to_json(), "count": count}));
        Ok(json!({"hits": Value::from_iter(hits)}))
    }
}
