//! Requests and responses for aliases.

use serde::Serialize;

use crate::error::Result;
use crate::runtime::Meter;
use crate::tenancy::AliasChange;
use crate::types::NamespaceName;
use crate::wire::json::fields::{Object, object, required};
use crate::wire::json::reader::parse_object;

object! {
    /// The namespace that an alias is to stand for.
    #[schemars(extend("required" = ["namespace"]))]
    pub struct AliasRequest {
        /// The namespace, which must exist.
        namespace: Option<String>,
        /// Refuses the change unless the alias stands for this namespace.
        if_namespace: Option<String>,
        /// Whether to lower the quotas of `namespace` to those of the namespace that the alias stands for until now.
        keep_quotas: Option<bool>,
    }
}

/// Parses a change to the alias `name`. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_alias(name: &str, body: &[u8], meter: &Meter) -> Result<AliasChange> {
    let fields = parse_object(body, meter)?;
    let request = AliasRequest::read("", &fields)?;
    let parse =
        |field: &str, text: &str| NamespaceName::parse(text).map_err(|error| error.within(field));
    Ok(AliasChange {
        name: NamespaceName::parse(name)?,
        namespace: parse(
            "`namespace`",
            &required(request.namespace, "", "namespace")?,
        )?,
        if_namespace: request
            .if_namespace
            .map(|text| parse("`if_namespace`", &text))
            .transpose()?,
        keeps_quotas: request.keep_quotas.unwrap_or(false),
    })
}

/// A name that stands for a namespace.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AliasView {
    /// The alias.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The namespace before a switch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_namespace: Option<String>,
}

impl AliasView {
    pub(crate) fn new(
        name: &str,
        namespace: &NamespaceName,
        previous: Option<&NamespaceName>,
    ) -> Self {
        Self {
            name: name.to_owned(),
            namespace: namespace.to_string(),
            previous_namespace: previous.map(ToString::to_string),
        }
    }
}

/// A page of aliases.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Aliases {
    /// The aliases, sorted by name.
    pub aliases: Vec<AliasView>,
    /// The cursor of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}
