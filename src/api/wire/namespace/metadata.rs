//! Namespace responses: schemas, metadata, listings.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;

use super::embed::EmbedConfig;
use super::full_text::FullTextConfig;
use crate::engine::Distribution;
use crate::engine::describe::{Description, NamespacePage};
use crate::error::{Error, Result};
use crate::types::json::terms_name;
use crate::types::{AttributeSchema, DistanceMetric, NamespaceName, NamespaceSchema};
use crate::wire::encryption::EncryptionView;

/// Default page size.
const DEFAULT_PAGE_SIZE: usize = 1_000;

/// Maximum page size.
const PAGE_SIZE_MAX: usize = 1_000;

/// Format version, the first byte of a cursor.
const CURSOR_VERSION: u8 = 1;

/// Attribute schemas by name.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SchemaReply(BTreeMap<String, AttributeConfig>);

/// The type and effective options of an attribute.
#[derive(Serialize, Default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct AttributeConfig {
    /// Present for vectors. Metadata includes the metric.
    #[serde(skip_serializing_if = "Option::is_none")]
    ann: Option<AnnConfig>,
    /// Present for a string that a model embeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    embed: Option<EmbedConfig>,
    /// Whether queries can filter and sort by the attribute; null or absent where that does not apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("nullable" = true)))]
    filterable: Option<Option<bool>>,
    /// The options of full-text search; null or absent if it is disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("nullable" = true)))]
    full_text_search: Option<Option<FullTextConfig>>,
    /// Present and true if `Fuzzy` filters are enabled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    fuzzy: bool,
    /// Present and true if glob filters are enabled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    glob: bool,
    /// Present and true if `Regex` filters are enabled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    regex: bool,
    /// Present for sparse vectors.
    #[serde(skip_serializing_if = "Option::is_none")]
    sparse_knn: Option<MetricConfig>,
    /// Present and true if its values are tenants.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    tenant: bool,
    /// The type, such as `string` or `[128]f32`.
    r#type: String,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
enum AnnConfig {
    Flag(bool),
    Metric(MetricConfig),
    List {
        /// The name of the metric.
        #[serde(skip_serializing_if = "Option::is_none")]
        distance_metric: Option<&'static str>,
        /// Whether the list of vectors has an index.
        late_interaction: bool,
    },
}

/// The metric of a vector index.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct MetricConfig {
    /// The name of the metric.
    distance_metric: &'static str,
    /// Present and true if queries of a sparse vector weigh each dimension by its inverse document frequency.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    idf: bool,
}

impl From<DistanceMetric> for MetricConfig {
    fn from(metric: DistanceMetric) -> Self {
        Self {
            distance_metric: metric.name(),
            idf: false,
        }
    }
}

impl From<&AttributeSchema> for AttributeConfig {
    fn from(attribute: &AttributeSchema) -> Self {
        let is_sparse = attribute.kind.is_sparse();
        Self {
            ann: match attribute.multi_vector {
                Some(shape) => Some(AnnConfig::List {
                    distance_metric: attribute.metric.map(DistanceMetric::name),
                    late_interaction: shape.is_indexed,
                }),
                None => attribute.kind.is_vector().then(|| {
                    attribute.metric.map_or(AnnConfig::Flag(true), |metric| {
                        AnnConfig::Metric(metric.into())
                    })
                }),
            },
            embed: None,
            filterable: Some(Some(attribute.filterable)),
            full_text_search: attribute.full_text.as_ref().map(|text| Some(text.into())),
            fuzzy: attribute.fuzzy,
            glob: attribute.glob,
            regex: attribute.regex,
            sparse_knn: is_sparse.then(|| MetricConfig {
                idf: attribute.idf,
                ..DistanceMetric::DotProduct.into()
            }),
            tenant: attribute.tenant,
            r#type: attribute.type_name(),
        }
    }
}

fn attribute_configs(schema: &NamespaceSchema) -> BTreeMap<String, AttributeConfig> {
    let id = schema.id_kind.map(|kind| AttributeConfig {
        r#type: kind.name().to_owned(),
        ..AttributeConfig::default()
    });
    let id = id.map(|config| ("id".to_owned(), config));
    let attributes = schema.type_names().map(|(name, attribute, r#type)| {
        let mut config = AttributeConfig {
            embed: EmbedConfig::new(schema, name),
            r#type,
            ..attribute.into()
        };
        if schema.nesting.is_json(name) {
            config.filterable = Some(Some(schema.get(&terms_name(name)).is_some()));
        }
        (name.to_owned(), config)
    });
    id.into_iter().chain(attributes).collect()
}

/// Renders the schema for the schema endpoint; inapplicable options are null.
pub fn schema_view(schema: &NamespaceSchema) -> SchemaReply {
    let mut configs = attribute_configs(schema);
    for (name, config) in &mut configs {
        config.full_text_search.get_or_insert(None);
        // turbopuffer reports `filterable` as null for these two.
        if name == "id" || (name == "vector" && config.ann.is_some()) {
            config.filterable = Some(None);
        }
    }
    SchemaReply(configs)
}

/// Renders the schema for metadata: inapplicable options are omitted, and vectors include their metric.
fn metadata_schema(schema: &NamespaceSchema) -> SchemaReply {
    let mut configs = attribute_configs(schema);
    for (name, vector) in configs
        .iter_mut()
        .filter(|(_, config)| config.ann.is_some())
    {
        vector.filterable = None;
        match (&mut vector.ann, schema.metric_by_name(name)) {
            (
                Some(AnnConfig::List {
                    distance_metric, ..
                }),
                metric,
            ) => *distance_metric = metric.map(DistanceMetric::name),
            (ann, Some(metric)) => *ann = Some(AnnConfig::Metric(metric.into())),
            (_, None) => {}
        }
    }
    SchemaReply(configs)
}

/// The version of the metadata endpoint. The two differ in one field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetadataVersion {
    /// `/v1`, older clients.
    V1,
    /// `/v2`.
    V2,
}

/// The metadata of a namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Metadata {
    /// Approximate logical size of all rows.
    approx_logical_bytes: u64,
    /// Approximate number of rows.
    approx_row_count: u64,
    /// The creation time in RFC 3339 format.
    created_at: String,
    encryption: EncryptionView,
    index: IndexProgress,
    /// The time of the last write in RFC 3339 format.
    last_write_at: String,
    /// Present if the namespace is pinned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pinning: Option<PinningConfig>,
    /// The positions in outside sources by name, if it has any (extension).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    positions: BTreeMap<String, PositionView>,
    /// Present and true if writes are rejected.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    read_only: bool,
    schema: SchemaReply,
    /// Present if the namespace has a number of shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    sharding: Option<ShardingConfig>,
    /// An alias for `last_write_at`.
    updated_at: String,
}

/// The progress of indexing.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct IndexProgress {
    /// Whether all rows are indexed.
    status: IndexState,
    /// Bytes left to index, while updating.
    #[serde(skip_serializing_if = "Option::is_none")]
    unindexed_bytes: Option<u64>,
    /// Rows left to index, while updating.
    #[serde(skip_serializing_if = "Option::is_none")]
    unindexed_rows: Option<u64>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "kebab-case")]
enum IndexState {
    UpToDate,
    Updating,
}

/// A position in an outside source, as the last write gave it.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct PositionView {
    /// The number up to which the source is applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    /// Anything else that the writer needs to go on.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

/// The pinning of a namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct PinningConfig {
    /// Number of replicas requested.
    replicas: u32,
    /// Present if the server works with the others of its bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<PinningStatus>,
}

/// The replicas of a pinned namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct PinningStatus {
    /// Replicas for which there are servers.
    replicas: usize,
    /// Replicas that are warm.
    ready_replicas: usize,
    /// The share of their servers' query permits in use, 0 to 1.
    utilization: f64,
    /// The time of these figures in RFC 3339 format.
    updated_at: String,
}

/// The sharding of a namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct ShardingConfig {
    /// The number of servers that share its searches.
    num_shards: u32,
}

impl Metadata {
    /// Adds the sharding and the status of the pinning.
    pub fn with_distribution(mut self, distribution: Distribution) -> Self {
        self.sharding = distribution
            .num_shards
            .map(|num_shards| ShardingConfig { num_shards });
        if let Some(pinning) = &mut self.pinning {
            pinning.status = distribution.pinning.map(|status| PinningStatus {
                replicas: status.replicas,
                ready_replicas: status.ready_replicas,
                utilization: status.utilization,
                updated_at: status.updated_at.to_rfc3339(),
            });
        }
        self
    }
}

/// Renders the metadata of a namespace.
pub fn metadata_view(description: &Description, version: MetadataVersion) -> Metadata {
    let is_updating = description.unindexed_rows > 0 || description.unindexed_bytes > 0;
    let settings = &description.settings;
    Metadata {
        approx_logical_bytes: description.bytes,
        approx_row_count: description.rows,
        created_at: description.created_at.to_rfc3339(),
        encryption: match version {
            MetadataVersion::V1 => EncryptionView::v1(description.encryption_key.as_ref()),
            MetadataVersion::V2 => EncryptionView::v2(description.encryption_key.as_ref()),
        },
        index: IndexProgress {
            status: if is_updating {
                IndexState::Updating
            } else {
                IndexState::UpToDate
            },
            unindexed_bytes: is_updating.then_some(description.unindexed_bytes),
            unindexed_rows: is_updating.then_some(description.unindexed_rows),
        },
        last_write_at: description.last_write_at.to_rfc3339(),
        positions: (description.positions.iter())
            .map(|(source, position)| {
                let view = PositionView {
                    offset: position.offset,
                    cursor: position.cursor.clone(),
                };
                (source.clone(), view)
            })
            .collect(),
        pinning: settings.pinning.map(|pinning| PinningConfig {
            replicas: pinning.replicas,
            status: None,
        }),
        sharding: None,
        read_only: settings.read_only,
        schema: metadata_schema(&description.schema),
        updated_at: description.last_write_at.to_rfc3339(),
    }
}

/// A request to list namespaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListRequest {
    /// Literal prefix of the names.
    pub prefix: String,
    /// The name after which the page starts.
    pub after: Option<NamespaceName>,
    /// Maximum names on the page.
    pub page_size: usize,
}

/// Reads the query string of a listing; other parameters are ignored, as clients add their own.
///
/// Errors: `InvalidRequest` for a page size outside 1 to 1,000 or an invalid cursor.
pub fn parse_list(parameters: &[(String, String)]) -> Result<ListRequest> {
    let find_parameter = |key: &str| {
        let parameter = parameters.iter().find(|(name, _)| name == key);
        parameter
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    };
    let page_size = match find_parameter("page_size") {
        None => DEFAULT_PAGE_SIZE,
        Some(text) => text
            .parse()
            .ok()
            .filter(|size| (1..=PAGE_SIZE_MAX).contains(size))
            .ok_or_else(|| {
                Error::invalid(format!(
                    "invalid `page_size`: expected 1 to {PAGE_SIZE_MAX}, found `{}`",
                    crate::wire::json::reader::clip(text)
                ))
            })?,
    };
    Ok(ListRequest {
        prefix: find_parameter("prefix").unwrap_or_default().to_owned(),
        after: find_parameter("cursor").map(parse_cursor).transpose()?,
        page_size,
    })
}

fn parse_cursor(text: &str) -> Result<NamespaceName> {
    let invalid_cursor =
        || Error::invalid("invalid `cursor`: expected the `next_cursor` of a listing");
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| invalid_cursor())?;
    let name = match bytes.split_first() {
        Some((&CURSOR_VERSION, name)) => std::str::from_utf8(name).map_err(|_| invalid_cursor())?,
        Some(_) | None => return Err(invalid_cursor()),
    };
    NamespaceName::parse(name).map_err(|_| invalid_cursor())
}

fn cursor(name: &NamespaceName) -> String {
    let mut bytes = vec![CURSOR_VERSION];
    bytes.extend_from_slice(name.as_str().as_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// A page of namespaces.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Namespaces {
    /// The namespaces, sorted by name.
    namespaces: Vec<NamespaceSummary>,
    /// The cursor of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_cursor: Option<String>,
}

/// A namespace in a listing.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct NamespaceSummary {
    /// The name of the namespace.
    id: String,
}

/// Renders a page of the listing.
pub fn list_view(page: &NamespacePage) -> Namespaces {
    let names = page.names.iter().map(|name| name.as_str().to_owned());
    Namespaces {
        namespaces: names.map(|id| NamespaceSummary { id }).collect(),
        next_cursor: page.next_after.as_ref().map(cursor),
    }
}
