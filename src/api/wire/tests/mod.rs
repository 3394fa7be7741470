//! Tests of request validation, memory accounting and exact response bytes.

mod aggregate;
mod encode;
mod memory;
mod numbers;
mod parse;
mod parse_pages;
mod parse_query;
mod parse_rank;

use super::json::common;
use super::namespace::schema;
use super::query::body as query;
use super::write::body as write;
use crate::error::Result;
use crate::query::request::{Query, Subquery};
use crate::runtime::{MemoryBudget, Meter};
use crate::types::document::SchemaSpec;
use crate::types::write::WriteBatch;

/// A meter that no test body can exhaust.
pub(super) fn meter() -> Meter {
    const MUCH: u64 = 1 << 40;
    Meter::new(MemoryBudget::new("tests", MUCH, 0), 0, MUCH)
}

fn parse_write(body: &[u8]) -> Result<WriteBatch> {
    batch_of(body, &meter())
}

fn batch_of(body: &[u8], meter: &Meter) -> Result<WriteBatch> {
    match write::parse_write(body, meter)? {
        write::WriteBody::Batch(batch) => Ok(*batch),
        other => panic!("expected a batch, found {other:?}"),
    }
}

fn parse_query(body: &[u8]) -> Result<(Query, common::VectorEncoding)> {
    let body = query::parse_query(body, &meter())?;
    match body.request.subqueries.as_slice() {
        [Subquery::Rows(query)] => Ok((query.clone(), body.format.encoding)),
        other => panic!("one question for rows, not {other:?}"),
    }
}

fn parse_schema_body(body: &[u8]) -> Result<SchemaSpec> {
    schema::parse_schema_body(body, &meter())
}
