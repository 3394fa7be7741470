//! The tools that read.

use elacsym_api::wire::namespace::metadata::{list_view, parse_list};
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::query::body::parse_query;
use elacsym_api::wire::query::views::parse_tree;
use elacsym_api::{Action, Caller, Tenant};
use elacsym_documents::chunks::row::{self, BOOKKEEPING, HIGHLIGHTS, SHOWN_PER_FILE, SOURCE};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::bound::{fit, skip_text};
use crate::error::{Error, Result};
use crate::types::document::RawValue;
use crate::types::json::terms_name;
use crate::types::{AttributeType, IdKind, NamespaceName, NamespaceSchema};

const DOCUMENTS_MAX: usize = 50;
const GROUPS_MAX: usize = 200;
/// The score that a new document gains: a quarter of a perfect match by meaning, or about that of a matching word.
const RECENCY_WEIGHT_BY_MEANING: f64 = 0.25;
const RECENCY_WEIGHT_BY_WORDS: f64 = 3.0;
const DEFAULT_HALF_LIFE: &str = "30d";
const NAMES_PER_PAGE: &str = "200";
/// The length of texts in a list of results, and in documents that were asked for by id.
const PREVIEW_CHARS: usize = 600;
const DOCUMENT_CHARS: usize = 32_000;
/// The length of a chunk of a file, and the number of its sentences that are repeated as highlights.
const CHUNK_CHARS: usize = 1_200;
const HIGHLIGHTS_MAX: usize = 2;
/// In place of `total`, which would count every document: each is near the query to some degree.
const RANKED_BY_MEANING: &str = "these are the nearest documents by meaning, which may be unrelated, and facets count unrelated ones too; \
                                 to count those that have the words, search with `semantic` 0";
const NOTHING_SEARCHABLE: &str =
    "no attribute is searchable: name the text attributes in `searchable` of write_documents";

/// Lists the namespaces that you may read. A namespace is a collection of documents.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListNamespaces {
    /// The start of the names.
    #[serde(default)]
    prefix: String,
    /// The `next_cursor` of the previous page.
    #[serde(default)]
    cursor: String,
}

pub(super) async fn list_namespaces(caller: Caller, arguments: ListNamespaces) -> Result<Json> {
    let parameters = Parameters::from_iter([
        ("prefix", &*arguments.prefix),
        ("cursor", &arguments.cursor),
        ("page_size", NAMES_PER_PAGE),
    ]);
    let page = caller
        .list_namespaces(&parse_list(parameters.pairs())?)
        .await?;
    let mut result = json!(list_view(&page));
    result["namespaces"] = page.names.iter().map(NamespaceName::as_str).collect();
    Ok(result)
}

/// Returns the number of documents in a namespace, and its attributes. Words of a search are looked for in the `searchable` ones;
/// filters, sorts, facets and groups can use the `filterable` ones.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DescribeNamespace {
    namespace: String,
}

pub(super) async fn describe_namespace(
    caller: Caller,
    arguments: DescribeNamespace,
) -> Result<Json> {
    let description = admit(&caller, &arguments.namespace)
        .await?
        .describe()
        .await?;
    let schema = &description.schema;
    let attributes = schema
        .type_names()
        .filter(|(name, ..)| !name.starts_with('$'));
    let searched = schema.searched_attributes();
    let attributes = attributes.map(|(name, attribute, kind)| {
        let is_filterable = attribute.filterable || schema.get(&terms_name(name)).is_some();
        json!({"name": name, "type": kind, "searchable": searched.contains(&name), "filterable": is_filterable})
    });
    let id_type = description.schema.id_kind.map(IdKind::name);
    let result = json!({"document_count": description.rows, "id_type": id_type, "attributes": attributes.collect::<Json>()});
    fit(&result, "attributes", PREVIEW_CHARS)
}

/// Searches documents by keywords, with typos corrected, or by keywords and meaning if their texts are embedded; best first. Without a query, lists those that match the filter. Long texts
/// are cut; get_documents returns more of them. Chunks of files come with their `source`, `page` or `line`, and `highlights`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Search {
    namespace: String,
    /// Words as in a search box. Also: "exact phrase", +required, -excluded, attribute:word.
    query: Option<String>,
    /// The weight of meaning against keywords, 0 to 1, if texts are embedded. Defaults to 0.5; 0 finds only the keywords.
    semantic: Option<f64>,
    /// An SQL condition, such as: year >= 1900 AND artist IN ('Blake', 'Turner') AND tags CONTAINS 'sea'
    filter: Option<String>,
    /// Instead of a query: finds the documents that are nearest in meaning to those with these ids.
    #[serde(default)]
    similar_to: Vec<Id>,
    /// More namespaces to search together with `namespace`. Each document then names its own in `$namespace`.
    #[serde(default)]
    other_namespaces: Vec<String>,
    /// Returns only the best document for each value of this attribute, such as the best chunk of each file.
    one_per: Option<String>,
    /// For chunks of files: the most that one file may have. Defaults to 3.
    per_file: Option<u32>,
    /// Prefers documents that differ from each other, if texts are embedded: 0 to 1, such as 0.3.
    diversity: Option<f64>,
    /// Prefers recent documents by this datetime attribute.
    recent_by: Option<String>,
    /// The age at which `recent_by` has half its effect. Defaults to 30d.
    half_life: Option<String>,
    /// Leaves out documents that are only found by meaning and are further away than this, 0 to 2.
    max_distance: Option<f64>,
    /// Attributes whose most frequent values are counted among all matches.
    #[serde(default)]
    facets: Vec<String>,
    /// An attribute to sort by, instead of relevance.
    sort_by: Option<String>,
    #[serde(default)]
    descending: bool,
    /// The attributes to return. Defaults to all.
    #[serde(default)]
    attributes: Vec<String>,
    /// The number of documents, at most 50. Defaults to 10.
    limit: Option<usize>,
    /// The number of documents to skip.
    offset: Option<usize>,
}

pub(super) async fn search(caller: Caller, arguments: Search) -> Result<Json> {
    let tenant = admit(&caller, &arguments.namespace).await?;
    let limit = check_count("`limit`", arguments.limit.unwrap_or(10), DOCUMENTS_MAX)?;
    let has_examples = !arguments.similar_to.is_empty();
    if has_examples && (arguments.query.is_some() || arguments.sort_by.is_some()) {
        return Err(Error::invalid(
            "`similar_to`: not expected with `query` or `sort_by`",
        ));
    }
    let sort_by = (arguments.sort_by)
        .or_else(|| (arguments.query.is_none() && !has_examples).then(|| "id".to_owned()));
    let schema = tenant.describe().await?.schema;
    let semantic = arguments.semantic.map_or(Json::Bool(true), Json::from);
    let may_use_meaning = arguments.query.is_some() && sort_by.is_none() && schema.has_embeddings();
    let uses_meaning = may_use_meaning && arguments.semantic != Some(0.0);
    let lacks_words =
        arguments.query.is_some() && !uses_meaning && schema.searched_attributes().is_empty();
    let chunk_text = chunk_text(&schema).filter(|_| arguments.query.is_some() && sort_by.is_none());
    let search = match arguments.query {
        Some(query) if may_use_meaning => json!({"query": query, "semantic": semantic}),
        query => query.into(),
    };
    let mut body = json!({
        "search": search,
        "filters": arguments.filter,
        "facets": arguments.facets,
        "rank_by": sort_by.map(|attribute| json!([attribute, if arguments.descending { "desc" } else { "asc" }])),
        "limit": limit,
        "offset": arguments.offset,
        "diversity": arguments.diversity,
        "max_distance": arguments.max_distance,
    });
    if has_examples {
        body["rank_by"] = nearest_to_rows(&schema, &arguments.similar_to)?;
    }
    let mut vectors = vector_names(&schema);
    for name in &arguments.other_namespaces {
        let other_schema = admit(&caller, name).await?.describe().await?.schema;
        vectors.extend(vector_names(&other_schema));
    }
    if !arguments.other_namespaces.is_empty() {
        body["namespaces"] = arguments.other_namespaces.into();
    }
    if let Some(attribute) = &arguments.recent_by {
        let now = caller.service().clock().now().to_rfc3339();
        let midpoint = arguments.half_life.as_deref().unwrap_or(DEFAULT_HALF_LIFE);
        let recency =
            json!(["Decay", ["Dist", ["Attribute", attribute], now], {"midpoint": midpoint}]);
        let weight = if uses_meaning || has_examples {
            RECENCY_WEIGHT_BY_MEANING
        } else {
            RECENCY_WEIGHT_BY_WORDS
        };
        body["rescore_by"] = json!(["Sum", [["Relevance"], ["Product", weight, recency]]]);
    }
    let mut attributes = arguments.attributes;
    let per_file = arguments.per_file.or(chunk_text.map(|_| SHOWN_PER_FILE));
    let groups = arguments.one_per.map(|attribute| (attribute, 1));
    if let Some((attribute, n_rows)) =
        groups.or(per_file.map(|n_rows| (SOURCE.to_owned(), n_rows as usize)))
    {
        body["limit"] =
            json!({"total": limit, "per": {"attributes": [attribute], "limit": n_rows.min(limit)}});
        attributes.extend(
            (!attributes.is_empty() && !attributes.contains(&attribute)).then_some(attribute),
        );
    }
    let are_chunks = chunk_text.is_some() && attributes.is_empty();
    if let Some(text) = chunk_text.filter(|_| are_chunks) {
        body["compute_attributes"] =
            json!({HIGHLIGHTS: ["Highlight", text, {"fragment_limit": HIGHLIGHTS_MAX}]});
    }
    select_attributes(&mut body, vectors, attributes)?;
    let present = move |mut response: Json| {
        let mut documents = take_documents(&mut response);
        documents
            .iter_mut()
            .filter(|_| are_chunks)
            .for_each(present_chunk);
        let mut result = Json::from_iter([("documents", documents)]);
        if uses_meaning || has_examples {
            result["note"] = RANKED_BY_MEANING.into();
        } else {
            result["total"] = response["total"].take();
        }
        if lacks_words {
            result["note"] = NOTHING_SEARCHABLE.into();
        }
        add_remarks(&mut result, &response);
        fit(
            &result,
            "documents",
            if are_chunks {
                CHUNK_CHARS
            } else {
                PREVIEW_CHARS
            },
        )
    };
    query(&tenant, &body, present).await
}

/// The attribute with the text, if the namespace holds the chunks of files.
fn chunk_text(schema: &NamespaceSchema) -> Option<&str> {
    let searchable = schema
        .attributes
        .iter()
        .filter(|(_, attribute)| attribute.full_text.is_some());
    let text = row::text_attribute(
        |name| schema.get(name).is_some(),
        searchable.map(|(name, _)| name.as_str()),
    );
    text.filter(|_| schema.get(HIGHLIGHTS).is_none())
}

/// Leaves of a chunk what a reader needs.
fn present_chunk(document: &mut Json) {
    let fragments = document[HIGHLIGHTS].as_array().into_iter().flatten();
    document[HIGHLIGHTS] = fragments.map(|fragment| fragment["text"].clone()).collect();
    if let Some(fields) = document.as_object_mut() {
        fields.retain(|name, value| {
            !value.is_null()
                && name != row::DEFINED_WORDS
                && (name == row::ROOT || !BOOKKEEPING.contains(&name.as_str()))
        });
    }
}

fn nearest_to_rows(schema: &NamespaceSchema, ids: &[Id]) -> Result<Json> {
    let attribute = schema.default_vector().ok_or_else(|| {
        Error::invalid(
            "`similar_to`: the namespace has no vectors: search with words of the documents",
        )
    })?;
    let ids: Json = ids.iter().map(|id| id.to_json(schema.id_kind)).collect();
    Ok(json!([attribute, "ANN", ["Rows", ids]]))
}

/// A document id.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected an id: a whole number or text")]
pub(super) enum Id {
    Number(u64),
    Text(String),
}

impl Id {
    /// The id as a namespace with this kind of ids has it: models mix up `7` and `"7"`.
    pub(super) fn to_json(&self, kind: Option<IdKind>) -> Json {
        match (self, kind) {
            (Self::Number(number), Some(IdKind::String)) => number.to_string().into(),
            (Self::Number(number), _) => (*number).into(),
            (Self::Text(text), Some(IdKind::Uint)) => RawValue::id_of_text(text).to_json(),
            (Self::Text(text), Some(IdKind::Uuid)) => text.to_ascii_lowercase().into(),
            (Self::Text(text), _) => text.as_str().into(),
        }
    }
}

/// Returns documents by id. The fewer you ask for, the less their texts are cut.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GetDocuments {
    namespace: String,
    /// The ids, at most 50.
    ids: Vec<Id>,
    /// The attributes to return. Defaults to all.
    #[serde(default)]
    attributes: Vec<String>,
    /// The characters to skip in long texts, to read on after a cut.
    #[serde(default)]
    text_offset: usize,
}

pub(super) async fn get_documents(caller: Caller, arguments: GetDocuments) -> Result<Json> {
    let tenant = admit(&caller, &arguments.namespace).await?;
    let limit = check_count("the number of `ids`", arguments.ids.len(), DOCUMENTS_MAX)?;
    let schema = tenant.describe().await?.schema;
    let mut ids: Vec<Json> = arguments
        .ids
        .iter()
        .map(|id| id.to_json(schema.id_kind))
        .collect();
    let mut body = json!({"filters": ["id", "In", ids], "limit": limit});
    select_attributes(&mut body, vector_names(&schema), arguments.attributes)?;
    let text_offset = arguments.text_offset;
    let present = move |mut response: Json| {
        let mut documents = take_documents(&mut response);
        ids.retain(|id| documents.iter().all(|document| document["id"] != *id));
        documents
            .iter_mut()
            .for_each(|document| skip_text(document, text_offset));
        fit(
            &Json::from_iter([("documents", documents), ("not_found", ids)]),
            "documents",
            DOCUMENT_CHARS,
        )
    };
    query(&tenant, &body, present).await
}

#[derive(Deserialize, JsonSchema, Default, Clone, Copy)]
#[serde(rename_all = "lowercase")]
enum Function {
    #[default]
    Count,
    Sum,
    Avg,
    Min,
    Max,
}

/// Counts documents, or computes the sum, average, minimum or maximum of an attribute. Groups are in the order of their keys; for
/// the most frequent values, use the facets of search.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Aggregate {
    namespace: String,
    /// Defaults to count.
    #[serde(default)]
    function: Function,
    /// The attribute, for all functions but count.
    attribute: Option<String>,
    /// Attributes to group by.
    #[serde(default)]
    group_by: Vec<String>,
    /// Words that documents must match, as in search.
    query: Option<String>,
    /// An SQL condition, as in search.
    filter: Option<String>,
    /// The number of groups, at most 200. Defaults to 50.
    limit: Option<usize>,
    /// The number of groups to skip.
    #[serde(default)]
    offset: usize,
}

pub(super) async fn aggregate(caller: Caller, arguments: Aggregate) -> Result<Json> {
    let tenant = admit(&caller, &arguments.namespace).await?;
    let function = match arguments.function {
        Function::Count => "Count",
        Function::Sum => "Sum",
        Function::Avg => "Avg",
        Function::Min => "Min",
        Function::Max => "Max",
    };
    let (label, expression) = match (arguments.function, arguments.attribute) {
        (Function::Count, None) => ("count(*)".to_owned(), json!([function])),
        (_, None) => {
            return Err(Error::invalid(
                "`attribute` is missing: every function but count needs one",
            ));
        }
        (_, Some(attribute)) => (
            format!("{}({attribute})", function.to_ascii_lowercase()),
            json!([function, attribute]),
        ),
    };
    let limit = check_count("`limit`", arguments.limit.unwrap_or(50), GROUPS_MAX)?;
    let mut body = json!({"aggregate_by": {label: expression}, "search": arguments.query, "filters": arguments.filter});
    if !arguments.group_by.is_empty() {
        let schema = tenant.describe().await?.schema;
        let key = |name: String| match schema.get(&name).map(|attribute| attribute.kind) {
            Some(AttributeType::Array(_)) => json!({&name: ["ForEachUnique", name]}),
            _ => name.into(),
        };
        body["group_by"] = arguments.group_by.into_iter().map(key).collect();
        (body["limit"], body["offset"]) = (limit.into(), arguments.offset.into());
    }
    let present = move |mut response: Json| {
        let mut result = match response["aggregation_groups"].take() {
            Json::Array(groups) => {
                json!({"may_have_more": groups.len() == limit, "groups": groups})
            }
            _ => response["aggregations"].take(),
        };
        add_remarks(&mut result, &response);
        fit(&result, "groups", PREVIEW_CHARS)
    };
    query(&tenant, &body, present).await
}

async fn admit(caller: &Caller, namespace: &str) -> Result<Tenant> {
    caller
        .enter(NamespaceName::parse(namespace)?, Action::Read)
        .await
}

fn check_count(subject: &str, count: usize, max: usize) -> Result<usize> {
    if (1..=max).contains(&count) {
        return Ok(count);
    }
    Err(Error::invalid(format!(
        "{subject}: expected 1 to {max}, found {count}; ask for the rest in further calls"
    )))
}

/// Makes a query return the attributes in `names`, or else all, but never vectors.
fn select_attributes(body: &mut Json, vectors: Vec<String>, names: Vec<String>) -> Result<()> {
    if names.is_empty() {
        body["exclude_attributes"] = vectors.into();
    } else if let Some(name) = vectors.iter().find(|name| names.contains(name)) {
        return Err(Error::invalid(format!(
            "`attributes`: `{name}` is a vector, which no tool returns"
        )));
    } else {
        body["include_attributes"] = names.into();
    }
    Ok(())
}

fn vector_names(schema: &NamespaceSchema) -> Vec<String> {
    let vectors = schema.attributes.iter().filter(|(_, attribute)| {
        attribute.kind.is_vector() || attribute.kind.is_sparse() || attribute.multi_vector.is_some()
    });
    vectors.map(|(name, _)| name.clone()).collect()
}

/// Runs a query, and returns what `present` makes of its response, on the compute pool if that is large.
async fn query(
    tenant: &Tenant,
    body: &Json,
    present: impl FnOnce(Json) -> Result<Json> + Send + 'static,
) -> Result<Json> {
    let (mut body, _reservation) = tenant.caller().parse(body, parse_query).await?;
    let response = tenant.run_query(&mut body).await?;
    let text = tenant.encode_response(response, body.format, 0).await?;
    let n_bytes = text.len() as u64;
    tenant
        .caller()
        .encode_result(n_bytes, move || present(parse_tree(&text)?))
        .await
}

/// Takes the rows without their scores: the order says as much.
fn take_documents(response: &mut Json) -> Vec<Json> {
    let mut rows = response["rows"]
        .as_array_mut()
        .map(std::mem::take)
        .unwrap_or_default();
    for row in rows.iter_mut().filter_map(Json::as_object_mut) {
        row.remove("$dist");
    }
    rows
}

/// Adds facets, corrections and warnings, where a response has any.
fn add_remarks(result: &mut Json, response: &Json) {
    let search = &response["search"];
    for (name, value) in [
        ("facets", &response["facets"]),
        ("corrections", &search["corrections"]),
        ("warnings", &search["warnings"]),
    ] {
        if ![Json::Null, json!({}), json!([])].contains(value) {
            result[name] = value.clone();
        }
    }
}
