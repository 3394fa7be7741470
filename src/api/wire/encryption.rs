//! The `encryption` of a write, a load, a copy and the metadata.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::json::fields::{FromJson, as_object, child_path, object, required};
use super::json::reader::{invalid, unknown_variant};
use crate::error::Result;
use crate::types::encryption::{Encryption, EncryptionKey};

const DEFAULT_MODE: &str = "default";
const CUSTOMER_MODE: &str = "customer-managed";

object! {
    /// The encryption of a namespace, which is fixed when it is created.
    pub(crate) struct EncryptionSettings {
        /// `default` for that of the bucket, or `customer-managed`.
        mode: Option<String>,
        /// The name or ARN of a key in the store's key service, which `encryption.allowed_keys` must allow.
        key_name: Option<String>,
        /// Pairs that the key service logs, and that its policies may demand.
        encryption_context: Option<Context>,
        /// The older form of a customer's key.
        cmek: Option<CustomerKey>,
        /// The older form of the default: only `true`.
        sse: Option<bool>,
    }
}

object! {
    /// A customer's key.
    pub(crate) struct CustomerKey {
        /// The name or ARN.
        key_name: Option<String>,
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct Context(BTreeMap<String, String>);

impl FromJson<'_> for Context {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let pair = |(name, value): (&String, &Value)| {
            Ok((
                name.clone(),
                String::from_json(&child_path(path, name), value)?,
            ))
        };
        let pairs = as_object(path, value, "a map of strings")?.iter().map(pair);
        pairs.collect::<Result<_>>().map(Self)
    }
}

impl EncryptionSettings {
    /// Errors: `Malformed`, `InvalidRequest`, also for any mixture that could hide a key.
    pub(crate) fn parse(self, path: &str) -> Result<Encryption> {
        let has_key_fields = self.key_name.is_some() || self.encryption_context.is_some();
        let key_name = match (self.mode.as_deref(), self.cmek, self.sse) {
            (Some(CUSTOMER_MODE), None, None) => self.key_name,
            (None, Some(key), None) if !has_key_fields => key.key_name,
            (Some(DEFAULT_MODE), None, None) | (None, None, None | Some(true))
                if !has_key_fields =>
            {
                return Ok(Encryption::Default);
            }
            (Some(mode), ..) if ![DEFAULT_MODE, CUSTOMER_MODE].contains(&mode) => {
                let path = child_path(path, "mode");
                return Err(unknown_variant(&path, mode, &[DEFAULT_MODE, CUSTOMER_MODE]));
            }
            _ => {
                return Err(invalid(
                    path,
                    r#"expected {"mode": "default"} or {"mode": "customer-managed", "key_name": "..."}"#,
                ));
            }
        };
        let context = self.encryption_context.map(|context| context.0);
        let key = EncryptionKey::new(
            required(key_name, path, "key_name")?,
            context.unwrap_or_default(),
        );
        Ok(Encryption::CustomerManaged(
            key.map_err(|error| error.within(&format!("`{path}`")))?,
        ))
    }
}

/// Parses the JSON of the parameter `encryption`. Errors: `Malformed`, `InvalidRequest`.
pub(crate) fn parse_encryption(text: &str) -> Result<Encryption> {
    const PATH: &str = "encryption";
    let value: Value =
        serde_json::from_str(text).map_err(|_| invalid(PATH, "expected JSON, as in a write"))?;
    EncryptionSettings::from_json(PATH, &value)?.parse(PATH)
}

/// The encryption of a namespace: `sse` or `cmek` in v1, and `mode` with its key in v2.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Encryption")
)]
#[serde(untagged)]
pub(crate) enum EncryptionView {
    DefaultV1 {
        sse: bool,
    },
    CustomerV1 {
        cmek: KeyView,
    },
    V2 {
        mode: &'static str,
        #[serde(flatten)]
        key: Option<KeyView>,
    },
}

/// A customer's key.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "EncryptionKey")
)]
pub(crate) struct KeyView {
    /// The name or ARN.
    key_name: String,
    /// The pairs that go with it, if any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    encryption_context: BTreeMap<String, String>,
}

impl EncryptionView {
    pub(crate) fn v1(key: Option<&EncryptionKey>) -> Self {
        key.map_or(Self::DefaultV1 { sse: true }, |key| Self::CustomerV1 {
            cmek: key.into(),
        })
    }

    pub(crate) fn v2(key: Option<&EncryptionKey>) -> Self {
        Self::V2 {
            mode: key.map_or(DEFAULT_MODE, |_| CUSTOMER_MODE),
            key: key.map(Into::into),
        }
    }
}

impl From<&EncryptionKey> for KeyView {
    fn from(key: &EncryptionKey) -> Self {
        Self {
            key_name: key.name.clone(),
            encryption_context: key.context.clone(),
        }
    }
}
