//! Casts list attributes to vectors: the commit that changes the schema also rewrites every document.

use std::sync::Arc;

use super::{bind, submit};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::namespace::{Namespace, WriteRequest};
use crate::types::document::{PatchByFilter, WriteBatch, WriteOutcome};
use crate::types::filter::Filter;

/// Retries a rejected request as a cast if its schema declares a numeric list attribute to be a vector.
///
/// Errors: `refused` for any other request; `InvalidRequest` if the request also writes documents, if the cast exceeds the
/// patch-by-filter limit, or naming the first document whose list is not a valid vector.
pub(super) async fn write_with_casts(
    namespace: &Arc<Namespace>,
    request: WriteRequest,
    refused: Error,
) -> Result<WriteOutcome> {
    let Some(name) = list_to_cast(namespace, &request.batch) else {
        return Err(refused);
    };
    let batch = &request.batch;
    if batch.is_upserting()
        || batch.is_patching()
        || batch.is_deleting()
        || batch.operations.is_some()
    {
        return Err(Error::invalid(format!(
            "attribute `{name}`: casting lists to vectors needs a request with a `schema` alone: send that first, then the documents"
        )));
    }
    let every_document = PatchByFilter {
        filter: Filter::And(Vec::new()),
        attributes: Vec::new(),
        allow_partial: false,
    };
    let casting = WriteBatch {
        casts_lists: true,
        is_derived: true,
        patch_by_filter: Some(every_document),
        ..WriteBatch::clone(batch)
    };
    let request = WriteRequest {
        batch: Arc::new(casting),
        key: request.key,
    };
    let written = submit(namespace, request).await;
    written.map_err(|error| match error.code() {
        Code::ByFilterTooMuch => too_many(namespace, &name),
        _ => error,
    })
}

fn list_to_cast(namespace: &Namespace, batch: &WriteBatch) -> Option<String> {
    let view = namespace.view();
    let mut lists = bind::lists_to_cast(&view.schema, batch.schema.as_ref()?);
    lists.next().map(|(name, _)| name.to_owned())
}

fn too_many(namespace: &Namespace, name: &str) -> Error {
    let limits = namespace.shared.options.write_limits;
    let message = format!(
        "attribute `{name}`: lists of at most {} documents and {} bytes can be cast to vectors: write the documents to a \
         namespace that declares it a vector",
        limits.patch_by_filter_rows, limits.stored_bytes
    );
    Error::new(ErrorKind::InvalidRequest, Code::ByFilterTooMuch, message)
}
