//! The namespace that an import writes to.

use elacsym_client::{Client, if_found};
use serde_json::Value;

use super::arguments::ImportArgs;
use super::load_options::LoadOptions;
use crate::error::{ErrorKind, Result};
use crate::types::NamespaceName;

/// The namespace of one pass over the files.
pub(super) struct Destination<'a> {
    pub(super) name: &'a NamespaceName,
    pub(super) stored_schema: &'a Value,
    /// Further namespaces that may have the vectors of its texts.
    pub(super) relatives: &'a [NamespaceName],
}

impl<'a> Destination<'a> {
    pub(super) fn load_options(&self, args: &'a ImportArgs) -> LoadOptions<'a> {
        LoadOptions {
            args,
            stored_schema: self.stored_schema,
        }
    }
}

/// The answer to a read; `None` without the namespace, and an empty answer if the key may only write.
pub(super) fn if_readable<T: Default>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::Unauthenticated => Ok(Some(T::default())),
        outcome => if_found(outcome),
    }
}

/// The schema of a namespace, as [`if_readable`] gives it. Errors: those of the server.
pub(super) async fn stored_schema(client: &Client, name: &NamespaceName) -> Result<Option<Value>> {
    if_readable(client.namespace(name).schema().await)
}
