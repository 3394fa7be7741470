//! Writes that select documents by filter.

use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::filter;
use crate::types::write::PatchByFilter;
use crate::wire::json::common::FilterExpr;
use crate::wire::json::fields::{FromJson, Lazy, Object, as_object, object};
use crate::wire::json::value::Names;

object! {
    #[schemars(inline, extend("required" = ["filters", "patch"]))]
    struct FilterPatchFields<'a> {
        /// Selects the documents to patch.
        filters: Lazy<'a, FilterExpr>,
        /// The attributes to set; null removes one.
        patch: Lazy<'a, Attributes<'a>>,
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct Attributes<'a>(&'a Map<String, Value>);

impl<'a> FromJson<'a> for Attributes<'a> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        as_object(path, value, "a map of attributes").map(Self)
    }
}

/// A patch for all documents that match a filter.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "PatchByFilter", with = "FilterPatchFields<'static>")
)]
pub(crate) struct FilterPatch(pub(crate) PatchByFilter);

impl FromJson<'_> for FilterPatch {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let entries = as_object(path, value, "a map of `filters` and `patch`")?;
        let fields = FilterPatchFields::read(path, entries)?;
        let missing_field_error =
            |name| Error::malformed(format!("`{path}`: missing field `{name}`"));
        // A missing filter is reported before the patch's errors, an invalid one after them.
        let filter = fields.filters.parse().transpose();
        let filter = filter.ok_or_else(|| missing_field_error("filters"))?;
        let Attributes(patch) = fields
            .patch
            .parse()?
            .ok_or_else(|| missing_field_error("patch"))?;
        if patch.contains_key("id") {
            return Err(Error::invalid(format!("`{path}`: `id` cannot be patched")));
        }
        let names = Names::default();
        let attributes = patch
            .iter()
            .map(|(name, value)| Ok((names.intern(name, 0)?, filter::raw(value))));
        Ok(Self(PatchByFilter {
            filter: filter?.0,
            attributes: attributes.collect::<Result<_>>()?,
            allow_partial: false,
            edits: Default::default(),
        }))
    }
}
