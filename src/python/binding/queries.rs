//! The arguments of a query as a request.
//!
//! A program mostly repeats a query with other vectors, so each thread keeps its last one parsed.

use std::cell::RefCell;
use std::sync::Arc;

use elacsym::error::{Error, Result};
use elacsym::query::request::{RankBy, Subquery};
use elacsym::types::document::RawValue;
use elacsym::types::limits::VECTOR_DIMS_MAX;
use elacsym_api::wire::query::body::{QueryBody, parse_query_fields};

/// The arguments of a call, by name.
pub(super) type Fields = Vec<(Arc<str>, RawValue)>;

thread_local! {
    /// The last vector query without its vector, and the request that it stands for.
    static LAST_QUERY: RefCell<Option<(Fields, QueryBody)>> = const { RefCell::new(None) };
}

pub(super) fn parse(mut fields: Fields) -> Result<QueryBody> {
    if let Some(vector) = replace_vector(&mut fields, placeholder()) {
        if let Some(mut body) = parse_without_vector(&fields)
            && let Some(place) = vector_of(&mut body)
        {
            *place = vector;
            return Ok(body);
        }
        replace_vector(&mut fields, vector);
    }
    let body = parse_whole(&fields)?;
    if body.follows {
        return Err(Error::invalid(
            "`follow` needs a server: here, repeat the query with its `next_since`",
        ));
    }
    Ok(body)
}

/// Copies a vector query for another vector.
pub(super) fn with_vector(body: &QueryBody, vector: RawValue) -> Result<QueryBody> {
    let mut body = body.clone();
    let other_query_error =
        || Error::invalid("`query_many` takes the options of a single vector query");
    *vector_of(&mut body).ok_or_else(other_query_error)? = vector;
    Ok(body)
}

fn parse_whole(fields: &Fields) -> Result<QueryBody> {
    let entries = fields
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_json()));
    parse_query_fields(&entries.collect())
}

/// Returns `None` if the request, or its error, may depend on the vector.
fn parse_without_vector(fields: &Fields) -> Option<QueryBody> {
    LAST_QUERY.with_borrow_mut(|last| {
        if last
            .as_ref()
            .is_none_or(|(last_fields, _)| last_fields != fields)
        {
            let body = parse_whole(fields).ok();
            let body =
                body.filter(|body| !body.follows && body.format.cursor_fingerprint.is_none())?;
            *last = Some((fields.clone(), body));
        }
        last.as_ref().map(|(_, body)| body.clone())
    })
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
fn vector_of(body: &mut QueryBody) -> Option<&mut RawValue> {
    let [Subquery::Rows(query)] = body.request.asks.as_mut_slice() else {
        return None;
    };
    match &mut query.rank_by {
        RankBy::Vector { vector, .. } => Some(vector),
        _ => None,
    }
}
