//! The arguments of a query as a request.

use std::sync::Arc;

use elacsym_api::wire::query::body::{QueryBody, parse_query_fields};
use elacsym_engine::error::{Error, Result};
use elacsym_engine::query::request::{RankBy, Subquery, VectorInput};
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::limits::VECTOR_DIMS_MAX;

/// The arguments of a call, by name.
pub(super) type Fields = Vec<(Arc<str>, RawValue)>;

pub(super) fn parse(mut fields: Fields) -> Result<QueryBody> {
    parse_apart_from_vector(&mut fields).map_or_else(|| parse_whole(&fields), Ok)
}

/// Parses a vector query without making JSON of its vector. Returns `None`, and leaves `fields` as they were, if the request or
/// its error may depend on the vector.
fn parse_apart_from_vector(fields: &mut Fields) -> Option<QueryBody> {
    let vector = replace_vector(fields, placeholder())?;
    if let Ok(mut body) = parse_whole(fields)
        && body.format.cursor_fingerprint.is_none()
        && let Some(place) = vector_of(&mut body)
    {
        *place = vector.into();
        return Some(body);
    }
    replace_vector(fields, vector);
    None
}

/// Copies a vector query for another vector.
pub(super) fn with_vector(body: &QueryBody, vector: RawValue) -> Result<QueryBody> {
    let mut body = body.clone();
    let other_query_error =
        || Error::invalid("`query_many` takes the options of a single vector query");
    *vector_of(&mut body).ok_or_else(other_query_error)? = vector.into();
    Ok(body)
}

fn parse_whole(fields: &Fields) -> Result<QueryBody> {
    let entries = fields
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_json()));
    let body = parse_query_fields(&entries.collect())?;
    if body.follows {
        return Err(Error::invalid(
            "`follow` needs a server: here, repeat the query with its `next_since`",
        ));
    }
    Ok(body)
}

fn placeholder() -> RawValue {
    RawValue::Numbers {
        values: vec![1.0],
        integers: false,
    }
}

/// Exchanges the numbers of a `rank_by` like `("vector", "ANN", numbers)`, and returns the old ones.
fn replace_vector(fields: &mut Fields, new_vector: RawValue) -> Option<RawValue> {
    let (_, RawValue::Array(parts)) = fields.iter_mut().find(|(name, _)| &**name == "rank_by")?
    else {
        return None;
    };
    let [_, _, vector] = parts.as_mut_slice() else {
        return None;
    };
    let is_vector =
        matches!(vector, RawValue::Numbers { values, .. } if values.len() <= VECTOR_DIMS_MAX);
    is_vector.then(|| std::mem::replace(vector, new_vector))
}

/// The vector of a request that is a single vector query.
fn vector_of(body: &mut QueryBody) -> Option<&mut VectorInput> {
    let [Subquery::Rows(query)] = body.request.subqueries.as_mut_slice() else {
        return None;
    };
    match &mut query.rank_by {
        RankBy::Vector { vector, .. } => Some(vector),
        _ => None,
    }
}
