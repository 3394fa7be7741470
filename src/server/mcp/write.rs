//! The tools that change data.

use elacsym_api::wire::history::requests::parse_undo;
use elacsym_api::wire::operation::ReportView;
use elacsym_api::wire::write::body::{WriteBody, parse_write};
use elacsym_api::{Action, Caller};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use super::read::Id;
use crate::error::{Error, Result};
use crate::tenancy::existing;
use crate::types::write::WriteBatch;
use crate::types::{DistanceMetric, NamespaceName};

/// The author of the tools' writes on a server without keys. No API key can have its name.
const KEYLESS_AUTHOR: &str = "$mcp";

fn author(caller: &Caller) -> &str {
    caller.author().unwrap_or(KEYLESS_AUTHOR)
}

/// Adds, changes and deletes documents, all or none. Returns the `seq` by which undo takes the write back. To let a person review
/// your changes first, make them in a branch.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WriteDocuments {
    /// The namespace. The first documents create it.
    namespace: String,
    /// Documents to add or to replace whole, each with an `id`. To change a document that you have read, use `patches`: results
    /// leave out vectors and cut texts.
    #[serde(default)]
    upserts: Vec<Map<String, Json>>,
    /// Changes to existing documents: an `id` and the attributes to set. Null removes an attribute.
    #[serde(default)]
    patches: Vec<Map<String, Json>>,
    /// The ids of documents to delete.
    #[serde(default)]
    deletes: Vec<Id>,
    /// Text attributes to make searchable, also without any other change. Defaults to those that this write adds.
    #[serde(default)]
    searchable: Vec<String>,
}

pub(super) async fn write_documents(caller: Caller, arguments: WriteDocuments) -> Result<Json> {
    let tenant = caller
        .enter(NamespaceName::parse(&arguments.namespace)?, Action::Write)
        .await?;
    if arguments.upserts.is_empty()
        && arguments.patches.is_empty()
        && arguments.deletes.is_empty()
        && arguments.searchable.is_empty()
    {
        return Err(Error::invalid(
            "the write does nothing: expected `upserts`, `patches`, `deletes` or `searchable`",
        ));
    }
    let schema = existing(tenant.describe().await)?
        .map(|description| description.schema)
        .unwrap_or_default();
    let deletes: Json = arguments
        .deletes
        .iter()
        .map(|id| id.to_json(schema.id_kind))
        .collect();
    let declarations = arguments
        .searchable
        .iter()
        .filter_map(|name| match schema.get(name) {
            None => Some((name, json!({"type": "string", "full_text_search": true}))),
            Some(attribute) if attribute.full_text.is_some() => None,
            Some(attribute) => Some((
                name,
                json!({"type": attribute.kind.to_string(), "full_text_search": true}),
            )),
        });
    let body = json!({"upsert_rows": arguments.upserts, "patch_rows": arguments.patches, "deletes": deletes, "schema": declarations.collect::<Json>()});
    let (WriteBody::Batch(batch), _reservation) = caller.parse(&body, parse_write).await? else {
        return Err(Error::internal("a write names a source"));
    };
    let batch = WriteBatch {
        default_metric: Some(DistanceMetric::Cosine),
        indexes_new_text: arguments.searchable.is_empty(),
        author: Some(author(&caller).into()),
        commits_alone: true,
        ..*batch
    };
    let outcome = tenant.write(batch, None).await?;
    Ok(
        json!({"seq": outcome.seq.0, "upserted": outcome.rows_upserted, "patched": outcome.rows_patched, "deleted": outcome.rows_deleted}),
    )
}

/// Creates a namespace as an instant copy of another. Changes to the branch leave the source as it is, until a person merges them.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Branch {
    /// The namespace to copy.
    namespace: String,
    /// The name of the branch.
    name: String,
}

pub(super) async fn branch(caller: Caller, arguments: Branch) -> Result<Json> {
    let tenant = caller
        .enter(NamespaceName::parse(&arguments.name)?, Action::Write)
        .await?;
    let report = tenant
        .branch_from(&NamespaceName::parse(&arguments.namespace)?)
        .await?;
    Ok(json!({"namespace": arguments.name, "document_count": report.rows}))
}

/// Takes back a recent write of yours. Later changes to the same documents are kept.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Undo {
    namespace: String,
    /// The `seq` that write_documents returned.
    seq: std::num::NonZeroU64,
    /// Only counts the changes.
    #[serde(default)]
    dry_run: bool,
}

pub(super) async fn undo(caller: Caller, arguments: Undo) -> Result<Json> {
    let tenant = caller
        .enter(NamespaceName::parse(&arguments.namespace)?, Action::Manage)
        .await?;
    let (namespace, key, seq) = (tenant.name().as_str(), caller.name(), arguments.seq.get());
    // The `seq` may be that of another client's commit.
    let body = json!({"key": author(&caller), "since": {"seq": seq - 1}, "until": {"seq": seq}, "dry_run": arguments.dry_run});
    let operation = tenant
        .begin_undo(caller.parse(&body, parse_undo).await?.0)
        .await?;
    tracing::info!(target: "elacsym::audit", tool = "undo", namespace, key, seq, "administrative call");
    let outcome = operation.ended().await;
    let report = json!(ReportView::from_outcome(&operation, &outcome)?);
    Ok(json!({
        "seq": report["seq"],
        "restored": report["rows_upserted"],
        "deleted": report["rows_deleted"],
        "with_later_changes": report["rows_with_later_writes"],
    }))
}
