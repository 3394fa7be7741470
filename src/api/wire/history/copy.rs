//! Requests to copy or branch a namespace.

use serde_json::{Map, Value};

use crate::engine::Location;
use crate::error::{Error, Result};
use crate::runtime::Meter;
use crate::types::NamespaceName;
use crate::types::encryption::Encryption;
use crate::wire::encryption::EncryptionSettings;
use crate::wire::json::fields::{Explicit, FromJson, Object, child_path, object, required};
use crate::wire::json::reader::{invalid, parse_object};

object! {
    /// The source of a copy.
    pub struct CopySource {
        /// The namespace to copy.
        source_namespace: Option<String>,
        /// An API key of this server; checked if the server has keys.
        source_api_key: Option<String>,
        /// The region of the source: one of `remote.regions`, or any if that setting is empty.
        source_region: Option<String>,
        /// The bucket of the source, which `remote.allowed_urls` must allow (extension).
        source_url: Option<String>,
        /// The encryption of the copy. Defaults to that of the source.
        dest_encryption: Option<EncryptionSettings>,
    }
}

object! {
    /// The source of a branch.
    pub(crate) struct BranchSource {
        /// The namespace to branch.
        source_namespace: Explicit<String>,
    }
}

/// A source by its name, or with options.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, untagged)
)]
pub(crate) enum NameOr<T> {
    Name(String),
    Options(T),
}

impl<'a, T: FromJson<'a>> FromJson<'a> for NameOr<T> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        match value {
            Value::String(name) => Ok(Self::Name(name.clone())),
            options => T::from_json(path, options).map(Self::Options),
        }
    }
}

/// A request to create a namespace from another.
#[derive(Debug)]
pub enum Fork {
    Branch(NamespaceName),
    /// A branch whose source must have this encryption.
    BranchWith(NamespaceName, Encryption),
    Copy(CopyRequest),
}

/// A request to copy a namespace.
pub struct CopyRequest {
    pub source: NamespaceName,
    pub location: Location,
    pub api_key: Option<String>,
    pub num_shards: Option<u32>,
    pub encryption: Option<Encryption>,
}

/// Leaves out the key.
impl std::fmt::Debug for CopyRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CopyRequest")
            .field("source", &self.source)
            .finish_non_exhaustive()
    }
}

impl NameOr<CopySource> {
    pub(crate) fn into_copy(self, path: &str) -> Result<CopyRequest> {
        let options = match self {
            Self::Name(name) => CopySource {
                source_namespace: Some(name),
                ..CopySource::default()
            },
            Self::Options(options) => options,
        };
        Ok(CopyRequest {
            source: NamespaceName::parse(&required(
                options.source_namespace,
                path,
                "source_namespace",
            )?)?,
            location: match (options.source_region, options.source_url) {
                (None, None) => Location::Own,
                (Some(region), None) => Location::Region(region),
                (None, Some(url)) => Location::Url(url),
                (Some(_), Some(_)) => {
                    return Err(Error::invalid(
                        "expected `source_region` or `source_url`, found both",
                    ));
                }
            },
            api_key: options.source_api_key,
            num_shards: None,
            encryption: (options.dest_encryption)
                .map(|settings| settings.parse(&child_path(path, "dest_encryption")))
                .transpose()?,
        })
    }
}

impl NameOr<BranchSource> {
    pub(crate) fn into_name(self, path: &str) -> Result<NamespaceName> {
        match self {
            Self::Name(name) => NamespaceName::parse(&name),
            Self::Options(options) => NamespaceName::parse(&required(
                options.source_namespace.0,
                path,
                "source_namespace",
            )?),
        }
    }
}

/// Parses the body of the clients' `copy_from` and `start_copy_from`.
pub fn parse_copy(body: &[u8], meter: &Meter) -> Result<CopyRequest> {
    let (source, path) = parse_source::<CopySource>("copy_from_namespace", body, meter)?;
    source.into_copy(path)
}

/// Parses the body of the clients' `branch_from`.
pub fn parse_branch(body: &[u8], meter: &Meter) -> Result<NamespaceName> {
    let (source, path) = parse_source::<BranchSource>("branch_from_namespace", body, meter)?;
    source.into_name(path)
}

/// Parses a source and returns its path. Some clients send its options bare, others in the `field` of a write.
fn parse_source<T: for<'a> Object<'a> + for<'a> FromJson<'a>>(
    field: &'static str,
    body: &[u8],
    meter: &Meter,
) -> Result<(NameOr<T>, &'static str)> {
    let entries: Map<String, Value> = parse_object(body, meter)?;
    match entries.get(field) {
        Some(_) if entries.len() > 1 => Err(invalid(field, "expected no other field beside it")),
        Some(source) => Ok((NameOr::from_json(field, source)?, field)),
        None => Ok((NameOr::Options(T::read("", &entries)?), "")),
    }
}
