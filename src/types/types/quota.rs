//! Quotas of a namespace, and the checks that need no clock.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use super::multi_vector::encoded_list;
use super::{AttributeType, NamespaceSchema};
use crate::error::{Code, Error, ErrorKind, Fact, Result};

/// The largest limit on the namespaces of one creator, whose record lists them all.
pub const NAMESPACE_LIMIT_MAX: u64 = 10_000;

/// The name of the quota of tokens, in errors.
pub const TOKEN_QUOTA: &str = "max_tokens_per_hour";

/// The quotas of a namespace; `None` is unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quotas {
    /// Documents, including soft-deleted and expired ones until they are purged.
    pub max_vectors: Option<u64>,
    /// Logical bytes of the documents.
    pub max_storage_bytes: Option<u64>,
    /// Requests per second over all servers; finite and positive.
    pub max_requests_per_second: Option<f64>,
    /// Running queries over all servers.
    pub max_concurrent_queries: Option<u64>,
    /// Dimensions of a vector attribute.
    pub max_dimension: Option<u64>,
    /// Rows or groups that a query asks for.
    pub max_results_per_query: Option<u64>,
    /// Documents that a write names.
    pub max_batch_size: Option<u64>,
    /// The `cost_estimate` of a query, 0 to 1.
    pub max_query_cost: Option<f64>,
    /// Tokens that models embed or rerank in an hour, over all servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_tokens_per_hour: Option<u64>,
}

/// The servers among which a rate is divided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerCount {
    /// As many as the settings say.
    Fixed(u64),
    /// As many as are running, less those that get no requests for the namespace.
    Running(u64),
}

/// A named set of quotas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Tier {
    /// Small quotas, for trials.
    Free,
    /// Quotas for most applications.
    Pro,
    /// No quotas.
    #[default]
    Enterprise,
}

impl Tier {
    /// All tiers, smallest first.
    pub const ALL: [Self; 3] = [Self::Free, Self::Pro, Self::Enterprise];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Free => "free",
            Self::Pro => "pro",
            Self::Enterprise => "enterprise",
        }
    }

    /// Parses a name in any letter case.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|tier| tier.name().eq_ignore_ascii_case(text))
    }

    /// The number of namespaces that a key or a token's subject may create; `None` is unlimited.
    pub fn max_namespaces(self) -> Option<u64> {
        match self {
            Self::Free => Some(10),
            Self::Pro => Some(1_000),
            Self::Enterprise => None,
        }
    }

    /// The tier's quotas.
    pub fn quotas(self) -> Quotas {
        let (vectors, bytes, rate, queries, dimension, rows) = match self {
            Self::Free => (10_000, 100 << 20, 10.0, 2, 1_536, 100),
            Self::Pro => (1_000_000, 10 << 30, 100.0, 20, 4_096, 1_000),
            Self::Enterprise => return Quotas::default(),
        };
        Quotas {
            max_vectors: Some(vectors),
            max_storage_bytes: Some(bytes),
            max_requests_per_second: Some(rate),
            max_concurrent_queries: Some(queries),
            max_dimension: Some(dimension),
            max_results_per_query: Some(rows),
            max_batch_size: Some(rows),
            max_query_cost: None,
            // A token's price depends on the operator's provider.
            max_tokens_per_hour: None,
        }
    }
}

/// The size of a namespace, as quotas count it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Footprint {
    /// Documents, hidden ones included.
    pub rows: u64,
    /// Logical bytes of those documents.
    pub bytes: u64,
}

impl Quotas {
    /// The format level that introduced `max_tokens_per_hour`.
    pub const TOKENS_LEVEL: u16 = 9;

    /// The share in use of the fuller of the two quotas of size; `None` without either.
    pub fn utilization(&self, footprint: Footprint) -> Option<f64> {
        let sizes = [
            (footprint.rows, self.max_vectors),
            (footprint.bytes, self.max_storage_bytes),
        ];
        sizes
            .into_iter()
            .filter_map(|(used, max)| Some(used as f64 / max?.max(1) as f64))
            .reduce(f64::max)
    }

    /// The lower of each pair of quotas.
    #[must_use]
    pub fn stricter(self, other: Self) -> Self {
        fn lower<T: PartialOrd>(first: Option<T>, second: Option<T>) -> Option<T> {
            first
                .into_iter()
                .chain(second)
                .reduce(|first, second| if second < first { second } else { first })
        }
        Self {
            max_vectors: lower(self.max_vectors, other.max_vectors),
            max_storage_bytes: lower(self.max_storage_bytes, other.max_storage_bytes),
            max_requests_per_second: lower(
                self.max_requests_per_second,
                other.max_requests_per_second,
            ),
            max_concurrent_queries: lower(
                self.max_concurrent_queries,
                other.max_concurrent_queries,
            ),
            max_dimension: lower(self.max_dimension, other.max_dimension),
            max_results_per_query: lower(self.max_results_per_query, other.max_results_per_query),
            max_batch_size: lower(self.max_batch_size, other.max_batch_size),
            max_query_cost: lower(self.max_query_cost, other.max_query_cost),
            max_tokens_per_hour: lower(self.max_tokens_per_hour, other.max_tokens_per_hour),
        }
    }

    /// Whether a quota limits the size of the namespace.
    pub fn limits_size(&self) -> bool {
        self.max_vectors.is_some() || self.max_storage_bytes.is_some()
    }

    /// Checks a change of size. A namespace above a quota may stay as it is, or shrink. Errors: `QuotaExceeded`.
    pub fn check_growth(&self, before: Footprint, after: Footprint) -> Result<()> {
        if let Some(limit) = self.max_vectors
            && after.rows > limit.max(before.rows)
        {
            let usage = format!("Vector quota exceeded: {} / {limit} vectors", before.rows);
            return Err(if before.rows < limit {
                exceeded(
                    "max_vectors",
                    format!("{usage}, and the write adds {}", after.rows - before.rows),
                )
            } else {
                exceeded("max_vectors", usage)
            });
        }
        match self.max_storage_bytes {
            Some(limit) if after.bytes > limit.max(before.bytes) => Err(exceeded(
                "max_storage_bytes",
                format!("Storage quota exceeded: {} / {limit} bytes", after.bytes),
            )),
            _ => Ok(()),
        }
    }

    /// Checks a change of schema that adds a vector attribute. Errors: `QuotaExceeded`.
    pub fn check_new_dimensions(&self, old: &NamespaceSchema, new: &NamespaceSchema) -> Result<()> {
        if self.max_dimension.is_some() && dimensions(new).count() > dimensions(old).count() {
            return self.check_dimensions(new);
        }
        Ok(())
    }

    /// Checks the vector attributes of a schema. Errors: `QuotaExceeded`.
    pub fn check_dimensions(&self, schema: &NamespaceSchema) -> Result<()> {
        let Some(limit) = self.max_dimension else {
            return Ok(());
        };
        for (name, dims) in dimensions(schema) {
            if u64::from(dims) > limit {
                return Err(exceeded(
                    "max_dimension",
                    format!("Dimension limit exceeded: {dims} / {limit} dimensions of `{name}`"),
                ));
            }
        }
        Ok(())
    }
}

/// The dimensions of each vector and list of vectors that a user has declared. The hidden encoding of a list is not among them.
pub fn dimensions(schema: &NamespaceSchema) -> impl Iterator<Item = (&str, u32)> {
    schema.attributes.iter().filter_map(|(name, attribute)| {
        let dims = match attribute.kind {
            AttributeType::Vector { dims, .. } if encoded_list(name).is_none() => dims,
            _ => attribute.multi_vector?.dims,
        };
        Some((name.as_str(), dims))
    })
}

/// The error for the quota of this name.
pub fn exceeded(quota: &'static str, message: impl Display) -> Error {
    Error::new(
        ErrorKind::QuotaExceeded,
        Code::QuotaExceeded,
        message.to_string(),
    )
    .with_fact(Fact::Quota(quota))
}

/// Whether texts were refused because together they need more tokens than their quota ever holds. Fewer may pass.
pub fn exceeds_whole_quota(error: &Error) -> bool {
    error.facts().contains(&Fact::Quota(TOKEN_QUOTA)) && error.retry_after_ms().is_none()
}
