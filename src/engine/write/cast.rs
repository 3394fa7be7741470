//! Casts lists to vectors and integers to floats: the commit that changes the schema also rewrites the documents.

use std::sync::Arc;

use super::{bind, submit};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::namespace::{Namespace, WriteRequest, WriteTerms};
use crate::types::AttributeType;
use crate::types::filter::Filter;
use crate::types::write::{
    DocumentChanges, PatchByFilter, WriteBatch, WriteChanges, WriteOrigin, WriteOutcome,
};

/// Retries a rejected request as a cast if its schema declares a numeric list to be a vector, or an integer to be a float.
///
/// Errors: `rejection` for any other request; `InvalidRequest` if the request also writes documents, if the cast exceeds the
/// patch-by-filter limit, or naming the first document whose value cannot be cast.
#[boxed]
pub(super) async fn write_with_casts(
    namespace: &Arc<Namespace>,
    request: WriteRequest,
    rejection: Error,
) -> Result<WriteOutcome> {
    let Some((name, kind)) = first_cast(namespace, &request.batch) else {
        return Err(rejection);
    };
    let batch = &request.batch;
    if batch.is_upserting()
        || batch.is_patching()
        || batch.is_deleting()
        || batch.operations().is_some()
    {
        return Err(Error::invalid(format!(
            "attribute `{name}`: casting {} needs a request with a `schema` alone: send that first, then the documents",
            if kind.is_vector() {
                "lists to vectors"
            } else {
                "integers to floats"
            }
        )));
    }
    let every_document = PatchByFilter {
        filter: Filter::And(Vec::new()),
        attributes: Vec::new(),
        allow_partial: false,
        edits: Default::default(),
    };
    let cast_batch = WriteBatch {
        changes: WriteChanges::Documents(DocumentChanges {
            patch_by_filter: Some(every_document),
            ..batch.documents().clone()
        }),
        origin: WriteOrigin::Cast,
        ..WriteBatch::clone(batch)
    };
    let request = WriteRequest {
        batch: Arc::new(cast_batch),
        key: request.key,
    };
    let write_result = submit(namespace, request, WriteTerms::default(), None).await;
    write_result.map_err(|error| match error.code() {
        Code::ByFilterTooMuch => too_many_to_cast_error(namespace, &name, kind),
        _ => error,
    })
}

/// An attribute that the request casts, with its new type.
fn first_cast(namespace: &Namespace, batch: &WriteBatch) -> Option<(String, AttributeType)> {
    let (view, spec) = (namespace.view(), batch.schema.as_ref()?);
    let mut casts =
        bind::lists_to_cast(&view.schema, spec).chain(bind::integers_to_widen(&view.schema, spec));
    let (name, _) = casts.next()?;
    Some((name.to_owned(), spec.attributes.get(name)?.kind))
}

fn too_many_to_cast_error(namespace: &Namespace, name: &str, kind: AttributeType) -> Error {
    let limits = namespace.shared.options.write_limits;
    let (values, targets, target) = if kind.is_vector() {
        ("lists", "vectors", "a vector".to_owned())
    } else {
        ("integers", "floats", format!("as {kind}"))
    };
    let message = format!(
        "attribute `{name}`: {values} of at most {} documents and {} bytes can be cast to {targets}: write the documents to a \
         namespace that declares it {target}",
        limits.patch_by_filter_rows, limits.stored_bytes
    );
    Error::new(ErrorKind::InvalidRequest, Code::ByFilterTooMuch, message)
}
