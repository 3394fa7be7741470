//! The results of queries, as messages.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use elacsym_api::wire::query::body::ResponseFormat;
use elacsym_api::wire::query::explanation::ExplanationView;
use elacsym_api::wire::query::views::{ObjectView, RowFormat, fragment_view};
use elacsym_api::wire::vecstore::VECTOR;
use prost::Message;

use super::value::{attribute_messages, id_message, json_message, object_message, value_message};
use crate::error::Result;
use crate::grpc::json::to_message;
use crate::grpc::proto::v1 as proto;
use crate::grpc::proto::v1::value::Kind;
use crate::query::reply::{
    Change, ComputedValue, Dist, FacetValues, Group, QueryResponse, Row, SearchReport,
    SubqueryResult, Total,
};
use crate::types::Value;

/// The size of a message in a stream, unless one row is larger. Clients refuse more than 4 MiB by default.
const CHUNK_BYTES: usize = 1 << 20;

pub(super) fn response_message(
    response: &QueryResponse,
    format: ResponseFormat,
    elapsed_ms: u64,
) -> Result<proto::QueryResponse> {
    let coverage = &response.coverage;
    let results = (0..).zip(&response.found).map(|(query, result)| {
        let mut message = result_message(result, format.row_format(response))?;
        if let Some(report) = response.reports.get(query as usize) {
            add_report(&mut message, report);
        }
        Ok(proto::QueryResult { query, ..message })
    });
    let cursor = response.next.as_ref().zip(format.cursor_fingerprint);
    Ok(proto::QueryResponse {
        results: results.collect::<Result<_>>()?,
        next_cursor: cursor.map(|(cursor, fingerprint)| cursor.to_text(fingerprint)),
        next_since: response.next_since.map(|position| proto::Point {
            seq: Some(position.seq.0),
            namespace_id: position.namespace.map(|id| id.to_string()),
            ..proto::Point::default()
        }),
        performance: Some(proto::Performance {
            server_total_ms: elapsed_ms.max(1),
            as_of_seq: coverage.as_of_seq.0,
            approx_namespace_size: coverage.rows_total,
            round_trips: coverage.round_trips,
            store_gets: coverage.store_gets,
            store_bytes: coverage.store_bytes,
            disk_bytes: coverage.disk_bytes,
            memory_bytes: coverage.memory_bytes,
            unindexed_rows: coverage.unindexed_rows,
            segments_searched: coverage.segments_searched,
            segments_pruned: coverage.segments_pruned,
            result_cached: coverage.is_cached,
            admission_wait_ms: coverage.waits.admission_ms,
            log_wait_ms: coverage.waits.log_ms,
            cpu_wait_ms: coverage.waits.cpu_ms,
            store_wait_ms: coverage.waits.store_ms,
            embedding_incomplete: coverage
                .embedding
                .as_ref()
                .is_some_and(|usage| usage.is_incomplete),
        }),
        degraded: response
            .degraded
            .as_ref()
            .map(|degradation| proto::Degraded {
                segments: degradation.segments.clone(),
                rows_missing: degradation.rows_missing,
            }),
    })
}

/// Splits a response that is too large for one message of a stream.
pub(super) fn into_stream(mut response: proto::QueryResponse) -> Vec<proto::QueryResponse> {
    if response.encoded_len() <= CHUNK_BYTES {
        return vec![response];
    }
    let mut parts = Vec::new();
    for result in &mut response.results {
        let empty = proto::QueryResult {
            query: result.query,
            ..proto::QueryResult::default()
        };
        parts.extend(
            chunks(take(&mut result.rows)).map(|rows| proto::QueryResult {
                rows,
                ..empty.clone()
            }),
        );
        parts.extend(
            chunks(take(&mut result.aggregation_groups)).map(|aggregation_groups| {
                proto::QueryResult {
                    aggregation_groups,
                    ..empty.clone()
                }
            }),
        );
    }
    let messages = parts.into_iter().map(|part| proto::QueryResponse {
        results: vec![part],
        ..proto::QueryResponse::default()
    });
    messages.chain([response]).collect()
}

fn chunks<M: Message>(messages: Vec<M>) -> impl Iterator<Item = Vec<M>> {
    let mut messages = messages.into_iter().peekable();
    std::iter::from_fn(move || {
        let mut chunk = vec![messages.next()?];
        let mut n_bytes = chunk[0].encoded_len();
        while let Some(message) =
            messages.next_if(|message| n_bytes + message.encoded_len() <= CHUNK_BYTES)
        {
            n_bytes += message.encoded_len();
            chunk.push(message);
        }
        Some(chunk)
    })
}

fn result_message(result: &SubqueryResult, format: RowFormat<'_>) -> Result<proto::QueryResult> {
    let mut message = proto::QueryResult::default();
    match result {
        SubqueryResult::Rows(rows) => {
            message.rows = rows
                .iter()
                .map(|row| row_message(row, format))
                .collect::<Result<_>>()?
        }
        SubqueryResult::Totals(totals) => {
            message.aggregations = totals
                .iter()
                .map(|(label, total)| (label.to_string(), total_message(total)))
                .collect()
        }
        SubqueryResult::Groups {
            keys,
            labels,
            groups,
        } => {
            message.aggregation_groups = groups
                .iter()
                .map(|group| group_message(keys, labels, group))
                .collect();
        }
        // Only other methods return these.
        SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => {}
    }
    Ok(message)
}

pub(super) fn row_message(row: &Row, format: RowFormat<'_>) -> Result<proto::Row> {
    let number = |(Dist::Distance(number) | Dist::Score(number)): Dist| number;
    let mut attributes = attribute_messages(ObjectView::new(&row.attributes, format))?;
    attributes.remove(Row::NAMESPACE_FIELD);
    let mut change = proto::Change::Unspecified;
    for (name, computed_value) in &row.computed {
        let value = match computed_value {
            ComputedValue::Dist(dist) => Kind::FloatValue(number(*dist)).into(),
            ComputedValue::Fragments(fragments) => {
                json_message(fragments.iter().map(fragment_view).collect())
            }
            ComputedValue::Change(kind) => {
                change = match kind {
                    Change::Added => proto::Change::Added,
                    Change::Changed => proto::Change::Changed,
                    Change::Left => proto::Change::Left,
                };
                continue;
            }
        };
        attributes.insert(name.to_string(), value);
    }
    let explanations = row
        .explained
        .iter()
        .map(|explanation| to_message(ExplanationView::new(explanation)).map(object_message));
    Ok(proto::Row {
        id: Some(id_message(&row.id)),
        dist: row.dist.map(number),
        vector: take_vector(&mut attributes),
        attributes,
        change: change.into(),
        namespace: row.namespace().map(ToString::to_string).unwrap_or_default(),
        explanations: explanations.collect::<Result<_>>()?,
    })
}

fn take_vector(attributes: &mut BTreeMap<String, proto::Value>) -> Vec<f32> {
    let Some(Kind::VectorValue(vector)) = attributes
        .get_mut(VECTOR)
        .and_then(|value| value.kind.as_mut())
    else {
        return Vec::new();
    };
    let values = take(&mut vector.values);
    attributes.remove(VECTOR);
    values
}

fn group_message(keys: &[Arc<str>], labels: &[Arc<str>], group: &Group) -> proto::Object {
    let names = keys.iter().chain(labels).map(ToString::to_string);
    let values = group
        .key
        .iter()
        .map(value_message)
        .chain(group.totals.iter().map(total_message));
    proto::Object {
        fields: names.zip(values).collect(),
    }
}

fn total_message(total: &Total) -> proto::Value {
    value_message(&match *total {
        // A sum beyond 64 bits keeps all its digits as text.
        Total::Integer(number) => (number.try_into().map(Value::Int))
            .or(number.try_into().map(Value::Uint))
            .unwrap_or_else(|_| Value::String(number.to_string().into())),
        Total::Float(number) => Value::Float(number),
        Total::Datetime(time) => Value::Datetime(time),
        Total::Missing => Value::Null,
    })
}

fn add_report(message: &mut proto::QueryResult, report: &SearchReport) {
    if let Some(counts) = &report.facets {
        message.total = Some(counts.total);
        message.facets = counts
            .facets
            .iter()
            .map(|facet| (facet.attribute.to_string(), facet_message(facet)))
            .collect();
    }
    message.search = report.interpretation.as_ref().map(|search| {
        let corrections = search
            .corrections
            .iter()
            .map(|(word, replacements)| proto::Correction {
                word: word.to_string(),
                replacements: replacements.clone(),
            });
        proto::Interpretation {
            understood: search.query.clone(),
            fields: search.fields.clone(),
            corrections: corrections.collect(),
            warnings: search.warnings.clone(),
        }
    });
}

fn facet_message(facet: &FacetValues) -> proto::FacetValues {
    let values = facet.values.iter().map(|(value, count)| proto::FacetCount {
        value: Some(value_message(value)),
        count: *count,
    });
    proto::FacetValues {
        values: values.collect(),
        missing: facet.missing,
        distinct: facet.distinct,
    }
}
