//! The rule for the vector attributes that a request adds.

use crate::error::{Error, Result};
use crate::types::NamespaceSchema;

/// The treatment of new vector attributes in one request.
#[derive(Debug, Clone, Copy)]
pub(super) enum NewVectors {
    /// The first write of a namespace: they are required, and must all come at once.
    FirstWrite,
    /// A later write: documents may lack them.
    Optional,
}

impl NewVectors {
    /// Chooses the rule from the schema before the request.
    pub(super) fn new(current_schema: &NamespaceSchema) -> Self {
        if current_schema.id_kind.is_none() && current_schema.attributes.is_empty() {
            Self::FirstWrite
        } else {
            Self::Optional
        }
    }

    /// Applies the rule to the vectors that `new_schema` has and `previous_schema` lacks. Errors: `InvalidRequest`.
    pub(super) fn admit(
        self,
        previous_schema: &NamespaceSchema,
        new_schema: &mut NamespaceSchema,
    ) -> Result<()> {
        for (name, attribute) in &mut new_schema.attributes {
            let was_vector = || {
                previous_schema
                    .get(name)
                    .is_some_and(|old_attribute| old_attribute.kind.is_vector())
            };
            if !attribute.kind.is_vector() || was_vector() {
                continue;
            }
            match self {
                Self::Optional => attribute.optional = true,
                Self::FirstWrite if attribute.optional || previous_schema.vectors().is_empty() => {}
                Self::FirstWrite => {
                    return Err(Error::invalid(format!(
                        "vector attribute `{name}` cannot be added in the middle of a first write: declare it in `schema`"
                    )));
                }
            }
        }
        Ok(())
    }
}
