//! Rewrites documents to their stored form: objects are flattened and lifetimes become points in time.

use std::sync::Arc;

use super::expiry;
use super::infer::with_row_context;
use super::nested::{self, Flattener};
use super::row_list::RowList;
use crate::error::{Error, Result};
use crate::types::document::{RawAttributes, RawValue};
use crate::types::system::{self, EXPIRES_AT, TTL_SECONDS};
use crate::types::write::WriteBatch;
use crate::types::{NamespaceSchema, RowSet, Timestamp, schema};

/// Normalizes all documents of a write and extends the schema; `None` if they are in stored form already.
pub(super) fn write(
    new_schema: &mut NamespaceSchema,
    write: &WriteBatch,
    now: Timestamp,
) -> Result<Option<Box<WriteBatch>>> {
    let documents = write
        .upserts()
        .iter()
        .chain(write.patches())
        .map(|document| &document.attributes);
    let filter_patch = write.documents().patch_by_filter.iter();
    let mut fields = documents
        .chain(filter_patch.map(|patch| &patch.attributes))
        .flatten();
    let is_stored = |(name, value): &(Arc<str>, RawValue)| {
        !name.starts_with('$') && nested::is_flat(new_schema, name, value)
    };
    if write.origin.is_derived() || (write.ttl_seconds.is_none() && fields.all(is_stored)) {
        return Ok(None);
    }
    let mut normalizer = Normalizer::new(write.ttl_seconds, now)?;
    let mut write = Box::new(write.clone());
    let Some(changes) = write.documents_mut() else {
        return Ok(Some(write));
    };
    for (row_list, documents) in [
        (RowList::Upserts, &mut changes.upserts),
        (RowList::Patches, &mut changes.patches),
    ] {
        for (row, document) in documents.iter_mut().flatten().enumerate() {
            let normalize_result = normalizer.apply(
                new_schema,
                &mut document.attributes,
                row_list == RowList::Patches,
            );
            normalize_result.map_err(|error| with_row_context(row_list, row, document, &error))?;
        }
    }
    if let Some(patch) = &mut changes.patch_by_filter {
        let normalize_result = normalizer.apply(new_schema, &mut patch.attributes, true);
        normalize_result.map_err(|error| error.within(&RowList::FilterPatch.to_string()))?;
    }
    Ok(Some(write))
}

/// The state shared by the documents of one write.
#[derive(Debug)]
pub(super) struct Normalizer {
    now: Timestamp,
    /// The expiry of documents that set none.
    default_expiry: Option<RawValue>,
    expires_at: Arc<str>,
    paths: RowSet<Arc<str>>,
    term_bytes: usize,
}

impl Normalizer {
    pub(super) fn new(ttl_seconds: Option<u64>, now: Timestamp) -> Result<Self> {
        let default_expiry =
            ttl_seconds.map(|seconds| expiry::resolve(TTL_SECONDS, &RawValue::Uint(seconds), now));
        Ok(Self {
            now,
            default_expiry: default_expiry.transpose()?,
            expires_at: EXPIRES_AT.into(),
            paths: RowSet::default(),
            term_bytes: 0,
        })
    }

    /// Normalizes the attributes of one document in place.
    pub(super) fn apply(
        &mut self,
        schema: &mut NamespaceSchema,
        attributes: &mut RawAttributes,
        is_patch: bool,
    ) -> Result<()> {
        let fields = std::mem::replace(attributes, Vec::with_capacity(attributes.len() + 1));
        let mut flattener = Flattener {
            schema,
            paths: &mut self.paths,
            term_bytes: &mut self.term_bytes,
            flat_attributes: attributes,
            is_patch,
        };
        let mut own_expiry = None;
        for (name, value) in fields {
            if !system::is_expiry_field(&name) {
                schema::validate_attribute_name(&name)?;
                flattener.add(name, value)?;
                continue;
            }
            // In columnar input a row has both fields, one of them null.
            match (&own_expiry, expiry::resolve(&name, &value, self.now)?) {
                (None | Some(RawValue::Null), time) => own_expiry = Some(time),
                (_, RawValue::Null) => {}
                _ => {
                    return Err(Error::invalid(format!(
                        "expected `{TTL_SECONDS}` or `{EXPIRES_AT}`, found both"
                    )));
                }
            }
        }
        let expiry = own_expiry.or_else(|| self.default_expiry.clone());
        if let Some(time) =
            expiry.filter(|time| *time != RawValue::Null || schema.get(EXPIRES_AT).is_some())
        {
            schema.ensure_system_attribute(EXPIRES_AT);
            attributes.push((Arc::clone(&self.expires_at), time));
        }
        Ok(())
    }
}
