//! Query responses, serialized directly from borrowed rows.

use std::ops::Range;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat};
use serde::ser::{SerializeMap, SerializeSeq};
use serde::{Serialize, Serializer};
use serde_json::{Value as Json, json};

use super::query::{AnswerForm, VectorEncoding};
use crate::error::{Error, Result};
use crate::query::reply::{
    ComputedValue, Coverage, Dist, Explanation, Group, QueryResponse, Row, SubqueryResult, Total,
};
use crate::text::Fragment;
use crate::types::{DocId, Timestamp, Value};

/// Minimum billable bytes per query, as in turbopuffer.
const BILLED_BYTES_MIN: u64 = 256_000_000;

/// Size of a response without its rows.
const HEAD_BYTES: usize = 768;

struct QueryReply<'a> {
    answers: &'a QueryResponse,
    form: AnswerForm,
    billing: Billing,
    performance: Performance,
}

impl Serialize for QueryReply<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(None)?;
        let encoding = self.form.encoding;
        if self.form.is_multi {
            let views = self.answers.found.iter();
            let views: Vec<_> = views.map(|found| FoundView { found, encoding }).collect();
            map.serialize_entry("results", &views)?;
        } else {
            for found in &self.answers.found {
                found_entry(&mut map, found, encoding)?;
            }
        }
        if let Some(pages_of) = self.form.pages_of {
            let next = self.answers.next.as_ref();
            map.serialize_entry("next_cursor", &next.map(|next| next.to_text(pages_of)))?;
        }
        map.serialize_entry("billing", &self.billing)?;
        map.serialize_entry("performance", &self.performance)?;
        if let Some(degraded) = &self.answers.degraded {
            let view = DegradedView {
                segments: &degraded.segments,
                rows_missing: degraded.rows_missing,
            };
            map.serialize_entry("degraded", &view)?;
        }
        map.end()
    }
}

/// The result of one subquery.
struct FoundView<'a> {
    found: &'a SubqueryResult,
    encoding: VectorEncoding,
}

impl Serialize for FoundView<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(Some(1))?;
        found_entry(&mut map, self.found, self.encoding)?;
        map.end()
    }
}

/// Writes a subquery's result under the key for its kind.
fn found_entry<M: SerializeMap>(
    map: &mut M,
    found: &SubqueryResult,
    encoding: VectorEncoding,
) -> std::result::Result<(), M::Error> {
    match found {
        SubqueryResult::Rows(rows) => map.serialize_entry("rows", &Rows { rows, encoding }),
        SubqueryResult::Totals(totals) => map.serialize_entry("aggregations", &TotalsView(totals)),
        SubqueryResult::Groups {
            keys,
            labels,
            groups,
        } => map.serialize_entry(
            "aggregation_groups",
            &GroupsView {
                keys,
                labels,
                groups,
            },
        ),
        // Both have their own response formats.
        SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => Ok(()),
    }
}

#[derive(Serialize)]
struct DegradedView<'a> {
    segments: &'a [String],
    rows_missing: u64,
}

#[derive(Serialize)]
struct Billing {
    billable_logical_bytes_queried: u64,
    billable_logical_bytes_returned: u64,
}

#[derive(Serialize)]
struct Performance {
    cache_hit_ratio: f64,
    cache_temperature: &'static str,
    server_total_ms: u64,
    query_execution_ms: u64,
    exhaustive_search_count: u64,
    approx_namespace_size: u64,
    as_of_seq: u64,
    round_trips: u64,
    store_gets: u64,
    store_bytes: u64,
    disk_bytes: u64,
    memory_bytes: u64,
    unindexed_rows: u64,
    segments_searched: u64,
    segments_pruned: u64,
}

/// Minimum fraction of bytes read from memory for a query to count as hot.
const HOT_SHARE: f64 = 0.99;

impl Performance {
    fn new(coverage: &Coverage, elapsed_ms: u64) -> Self {
        Self {
            cache_hit_ratio: share(coverage.memory_bytes + coverage.disk_bytes, coverage),
            cache_temperature: temperature(coverage),
            server_total_ms: elapsed_ms.max(1),
            query_execution_ms: coverage.execution_us.div_ceil(1_000).max(1),
            exhaustive_search_count: coverage.unindexed_rows,
            approx_namespace_size: coverage.rows_total,
            as_of_seq: coverage.as_of_seq.0,
            round_trips: coverage.round_trips,
            store_gets: coverage.store_gets,
            store_bytes: coverage.store_bytes,
            disk_bytes: coverage.disk_bytes,
            memory_bytes: coverage.memory_bytes,
            unindexed_rows: coverage.unindexed_rows,
            segments_searched: coverage.segments_searched,
            segments_pruned: coverage.segments_pruned,
        }
    }
}

/// Returns `bytes` as a fraction of all bytes read.
fn share(bytes: u64, coverage: &Coverage) -> f64 {
    match coverage.memory_bytes + coverage.disk_bytes + coverage.store_bytes {
        0 => 1.0,
        all => bytes as f64 / all as f64,
    }
}

/// Classifies a query by the source of most of its bytes. Even a hot one reads its freshness proof from the store.
fn temperature(coverage: &Coverage) -> &'static str {
    if share(coverage.memory_bytes, coverage) >= HOT_SHARE {
        "hot"
    } else if share(coverage.store_bytes, coverage) <= 0.5 {
        "warm"
    } else {
        "cold"
    }
}

/// Encodes a query response. Errors: `Internal` if serialization fails, which the types rule out.
pub(in crate::http) fn encode_query(
    answers: &QueryResponse,
    form: AnswerForm,
    elapsed_ms: u64,
) -> Result<Vec<u8>> {
    encode(&QueryReply {
        answers,
        form,
        billing: Billing {
            billable_logical_bytes_queried: answers.coverage.bytes_total.max(BILLED_BYTES_MIN),
            billable_logical_bytes_returned: answers.found.iter().map(found_bytes).sum(),
        },
        performance: Performance::new(&answers.coverage, elapsed_ms),
    })
}

/// Encodes any response.
pub(in crate::http) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES);
    serde_json::to_writer(&mut bytes, value)
        .map_err(|error| Error::internal("cannot encode the response").with_source(error))?;
    Ok(bytes)
}

/// Rows in order.
pub(super) struct Rows<'a> {
    pub(super) rows: &'a [Row],
    pub(super) encoding: VectorEncoding,
}

impl Serialize for Rows<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        let encoding = self.encoding;
        out.collect_seq(self.rows.iter().map(|row| RowView { row, encoding }))
    }
}

struct RowView<'a> {
    row: &'a Row,
    encoding: VectorEncoding,
}

impl Serialize for RowView<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(None)?;
        map.serialize_entry("id", &IdView(&self.row.id))?;
        if let Some(dist) = self.row.dist {
            map.serialize_entry("$dist", &DistView(dist))?;
        }
        for (name, value) in &self.row.attributes {
            // The API leaves missing attributes out.
            if *value != Value::Null {
                let encoding = self.encoding;
                map.serialize_entry(&**name, &ValueView { value, encoding })?;
            }
        }
        for (name, computed) in &self.row.computed {
            match computed {
                ComputedValue::Dist(dist) => map.serialize_entry(&**name, &DistView(*dist))?,
                ComputedValue::Fragments(fragments) => {
                    let fragments: Vec<Json> = fragments.iter().map(fragment_view).collect();
                    map.serialize_entry(&**name, &fragments)?;
                }
            }
        }
        if !self.row.explained.is_empty() {
            let explained = self.row.explained.iter().map(explanation_view);
            map.serialize_entry("$explain", &explained.collect::<Vec<Json>>())?;
        }
        map.end()
    }
}

fn fragment_view(fragment: &Fragment) -> Json {
    let mut view = json!({"text": fragment.text});
    if let Some(place) = &fragment.place {
        let ends = |range: &Range<usize>| [range.start, range.end];
        view["fragment_range"] = json!(ends(&place.range));
        view["match_ranges"] = place.matches.iter().map(|one| json!(ends(one))).collect();
        if let Some(element) = place.element {
            view["array_index"] = json!(element);
        }
    }
    view
}

fn explanation_view(one: &Explanation) -> Json {
    let mut view = json!({
        "query": one.query,
        "rank": one.rank,
        "terms": one.terms,
        "filtered_out": one.filtered_out,
    });
    if let Some(dist) = one.dist {
        view["dist"] = json!(DistView(dist));
    }
    view
}

struct DistView(Dist);

impl Serialize for DistView {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        match self.0 {
            // Print with `f32` precision if the value is in range.
            Dist::Distance(distance) if (distance as f32).is_finite() => {
                out.serialize_f32(distance as f32)
            }
            Dist::Distance(distance) => out.serialize_f64(distance),
            Dist::Score(score) => out.serialize_f64(score),
        }
    }
}

struct TotalsView<'a>(&'a [(Arc<str>, Total)]);

impl Serialize for TotalsView<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        let totals = self.0.iter();
        out.collect_map(totals.map(|(label, total)| (&**label, TotalView(*total))))
    }
}

struct TotalView(Total);

impl Serialize for TotalView {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        match self.0 {
            Total::Integer(total) => out.serialize_i128(total),
            Total::Float(total) => out.serialize_f64(total),
            Total::Datetime(time) => out.serialize_str(&nanoseconds(time)),
            Total::Missing => out.serialize_unit(),
        }
    }
}

struct GroupsView<'a> {
    keys: &'a [Arc<str>],
    labels: &'a [Arc<str>],
    groups: &'a [Group],
}

impl Serialize for GroupsView<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        out.collect_seq(
            self.groups
                .iter()
                .map(|group| GroupView { all: self, group }),
        )
    }
}

struct GroupView<'a> {
    all: &'a GroupsView<'a>,
    group: &'a Group,
}

impl Serialize for GroupView<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(None)?;
        for (name, value) in self.all.keys.iter().zip(&self.group.key) {
            let encoding = VectorEncoding::Float;
            map.serialize_entry(&**name, &ValueView { value, encoding })?;
        }
        for (label, total) in self.all.labels.iter().zip(&self.group.totals) {
            map.serialize_entry(&**label, &TotalView(*total))?;
        }
        map.end()
    }
}

/// An id as a JSON number or string.
pub(super) struct IdView<'a>(pub(super) &'a DocId);

impl Serialize for IdView<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        match self.0 {
            DocId::Uint(id) => out.serialize_u64(*id),
            DocId::Uuid(id) => out.collect_str(&id.as_hyphenated()),
            DocId::String(id) => out.serialize_str(id),
        }
    }
}

struct ValueView<'a> {
    value: &'a Value,
    encoding: VectorEncoding,
}

impl Serialize for ValueView<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        match self.value {
            Value::Null => out.serialize_unit(),
            Value::Bool(value) => out.serialize_bool(*value),
            Value::Int(value) => out.serialize_i64(*value),
            Value::Uint(value) => out.serialize_u64(*value),
            Value::Float(value) => out.serialize_f64(*value),
            Value::Datetime(time) => out.serialize_str(&nanoseconds(*time)),
            Value::Uuid(id) => out.collect_str(&id.as_hyphenated()),
            Value::String(text) => out.serialize_str(text),
            Value::Bytes(bytes) => out.serialize_str(&STANDARD.encode(bytes)),
            Value::Sparse(entries) => {
                out.collect_map(entries.iter().map(|(dim, weight)| (&**dim, weight)))
            }
            Value::Array(values) => {
                let encoding = self.encoding;
                out.collect_seq(values.iter().map(|value| ValueView { value, encoding }))
            }
            Value::Vector(numbers) => match self.encoding {
                VectorEncoding::Float => {
                    let mut list = out.serialize_seq(Some(numbers.len()))?;
                    for number in numbers.iter() {
                        list.serialize_element(number)?;
                    }
                    list.end()
                }
                VectorEncoding::Base64 => {
                    let bytes: Vec<u8> = numbers
                        .iter()
                        .flat_map(|number| number.to_le_bytes())
                        .collect();
                    out.serialize_str(&STANDARD.encode(bytes))
                }
            },
        }
    }
}

/// Formats as `2024-03-02T00:00:00.000000000Z`, or as raw milliseconds if out of calendar range.
fn nanoseconds(time: Timestamp) -> String {
    DateTime::from_timestamp_millis(time.0).map_or_else(
        || time.0.to_string(),
        |time| time.to_rfc3339_opts(SecondsFormat::Nanos, true),
    )
}

/// Logical bytes of a subquery's result; an aggregate counts as 8.
fn found_bytes(found: &SubqueryResult) -> u64 {
    match found {
        SubqueryResult::Rows(rows) => rows.iter().map(row_bytes).sum(),
        SubqueryResult::Totals(totals) => 8 * totals.len() as u64,
        SubqueryResult::Groups { groups, .. } => {
            let bytes = groups.iter().map(|group| {
                group.key.iter().map(value_bytes).sum::<u64>() + 8 * group.totals.len() as u64
            });
            bytes.sum()
        }
        SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => 0,
    }
}

/// Billable logical bytes of a row: the id, 4 for a distance or score, and the returned attributes.
fn row_bytes(row: &Row) -> u64 {
    let id = match &row.id {
        DocId::Uint(_) => 8,
        DocId::Uuid(_) => 16,
        DocId::String(id) => id.len() as u64,
    };
    let values = row.attributes.iter().map(|(_, value)| value_bytes(value));
    let dist = if row.dist.is_some() { 4 } else { 0 };
    id + dist
        + values.sum::<u64>()
        + row
            .computed
            .iter()
            .map(|(_, one)| computed_bytes(one))
            .sum::<u64>()
}

fn computed_bytes(computed: &ComputedValue) -> u64 {
    match computed {
        ComputedValue::Dist(_) => 8,
        ComputedValue::Fragments(fragments) => {
            fragments.iter().map(|one| one.text.len() as u64).sum()
        }
    }
}

fn value_bytes(value: &Value) -> u64 {
    match value {
        Value::Null => 0,
        Value::Bool(_) => 1,
        Value::Int(_) | Value::Uint(_) | Value::Float(_) | Value::Datetime(_) => 8,
        Value::Uuid(_) => 16,
        Value::String(text) => text.len() as u64,
        Value::Bytes(bytes) => bytes.len() as u64,
        Value::Sparse(entries) => entries.iter().map(|(dim, _)| dim.len() as u64 + 2).sum(),
        Value::Array(values) => values.iter().map(value_bytes).sum(),
        Value::Vector(numbers) => 4 * numbers.len() as u64,
    }
}
