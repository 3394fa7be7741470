//! Makes calls on a service in this process, over a bucket.

use elacsym_api::import::{ImportOptions, Upload};
use elacsym_api::wire::admin::aliases::parse_alias;
use elacsym_api::wire::admin::keys::{parse_key, parse_key_quotas, parse_rotation};
use elacsym_api::wire::admin::page::Page;
use elacsym_api::wire::admin::tenants::{parse_quotas, parse_status, parse_tenant, tiers};
use elacsym_api::wire::history::copy::parse_branch;
use elacsym_api::wire::history::requests::{
    Backups, CheckpointView, RestoreReply, Snapshots, parse_backup, parse_backup_restore,
    parse_snapshot, parse_snapshot_restore,
};
use elacsym_api::wire::iceberg;
use elacsym_api::wire::namespace::embeddings::ModelInput;
use elacsym_api::wire::namespace::metadata::{
    MetadataVersion, list_view, metadata_view, parse_list, schema_view,
};
use elacsym_api::wire::namespace::stats::StatsReply;
#[cfg(feature = "postgres")]
use elacsym_api::wire::namespace::{compaction, settings, synonyms};
use elacsym_api::wire::operation::ReportView;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::query::body::parse_query;
use elacsym_api::wire::query::reply::encode_query;
use elacsym_api::wire::status::{ErrorReply, Status};
use elacsym_api::wire::write::body::{WriteBody, parse_write};
use elacsym_api::wire::write::reply::copy_reply;
use elacsym_api::{Action, Caller, EmbeddedService, Service, Tenant};
use serde::Serialize;
use serde_json::Value;

use super::call::{Call, ImportCall, NamespaceCall, OperatorCall};
use super::refusal::refusal;
use super::retry::while_rate_limited;
use crate::config::{self, Settings};
use crate::engine::Operation;
use crate::error::{Error, Result};
use crate::http::status_code;
use crate::runtime::Meter;
use crate::runtime::clock::within_ms;
use crate::types::NamespaceName;

/// The client of a bucket.
pub(in crate::cli) struct BucketClient(EmbeddedService);

impl BucketClient {
    /// Errors: `InvalidRequest` for invalid settings; `Unavailable` if the store is unreachable.
    pub(super) async fn open(mut settings: Settings) -> Result<Self> {
        config::add_default_model(&mut settings);
        EmbeddedService::open_briefly(settings).await.map(Self)
    }

    pub(in crate::cli) async fn caller(&self) -> Result<Caller> {
        self.0.service().authenticate(None).await
    }

    /// Shuts down the engine.
    pub(super) async fn close(self) {
        self.0.close().await;
    }

    pub(super) async fn call(&self, call: Call<'_>) -> Result<Value> {
        while_rate_limited(|| async move { self.run_with_timeout(call).await.map_err(to_refusal) })
            .await
    }

    pub(super) async fn import(&self, import: ImportCall<'_>) -> Result<Value> {
        self.run_import(import).await.map_err(to_refusal)
    }

    async fn run_with_timeout(&self, call: Call<'_>) -> Result<Value> {
        // These may have to wait for the download of a model.
        if matches!(call, Call::Namespace(_, call) if call.starts_operation() || matches!(call, NamespaceCall::Write(_) | NamespaceCall::ModelInput { .. }))
        {
            return self.run(call).await;
        }
        let limit_ms = self.0.service().settings().request_timeout_ms;
        within_ms(limit_ms, self.run(call))
            .await
            .unwrap_or_else(|| Err(Service::timeout_error(limit_ms, !call.is_read_only())))
    }

    async fn run(&self, call: Call<'_>) -> Result<Value> {
        let caller = self.caller().await?;
        match call {
            Call::ListNamespaces { prefix, cursor } => {
                let parameters = Parameters::from_iter([
                    ("prefix", prefix),
                    ("cursor", cursor.unwrap_or_default()),
                ]);
                let request = parse_list(parameters.pairs())?;
                to_json(list_view(&caller.list_namespaces(&request).await?))
            }
            Call::ListAliases { cursor } => {
                let page = Page::parse(&Parameters::from_iter([("cursor", cursor)]))?;
                to_json(caller.aliases(page).await?)
            }
            Call::Alias { name } => to_json(caller.alias(name).await?),
            Call::PutAlias { name, body } => {
                let (name, payload) =
                    (name.clone(), caller.payload(body.to_string().into()).await?);
                let change =
                    payload.parse(move |body, meter| parse_alias(name.as_str(), body, meter));
                to_json(caller.put_alias(change.await?.0).await?)
            }
            Call::DeleteAlias { name } => to_status(caller.delete_alias(name).await),
            Call::Tiers => to_json(tiers()),
            Call::Tenant { name } => {
                let owner = caller.owner(NamespaceName::parse(name)?)?;
                to_json(owner.tenant().await?)
            }
            Call::TenantUsage { name } => {
                let owner = caller.owner(NamespaceName::parse(name)?)?;
                to_json(owner.usage().await?)
            }
            Call::Namespace(name, call) => {
                let tenant = caller.enter(name.clone(), required_action(call)).await?;
                run_as_tenant(&tenant, call).await
            }
            #[cfg(feature = "qdrant")]
            Call::Collection(name, call) => call.run(&caller, name).await,
            Call::Operator(call) => run_as_operator(&caller, call).await,
        }
    }

    async fn run_import(&self, import: ImportCall<'_>) -> Result<Value> {
        let caller = self.caller().await?;
        let tenant = caller
            .enter(import.namespace.clone(), Action::Write)
            .await?;
        let options = ImportOptions::parse(import.parameters)?;
        let upload = Upload {
            stream: import.stream,
            content_type: None,
            content_encoding: import.compression.map(str::to_owned),
            idempotency_key: import.idempotency_key.map(|key| key.as_bytes().to_vec()),
        };
        to_json(tenant.import(options, upload).await?)
    }
}

fn required_action(call: NamespaceCall<'_>) -> Action {
    match call {
        NamespaceCall::Schema | NamespaceCall::Metadata | NamespaceCall::Query(_) => Action::Read,
        NamespaceCall::Stats
        | NamespaceCall::ListSnapshots
        | NamespaceCall::IcebergTable { .. } => Action::Inspect,
        NamespaceCall::RewriteSegment | NamespaceCall::ModelInput { .. } => Action::Write,
        NamespaceCall::Write(_) | NamespaceCall::Branch(_) | NamespaceCall::CreateSnapshot(_) => {
            Action::Write
        }
        NamespaceCall::RestoreSnapshot { .. }
        | NamespaceCall::ListBackups { .. }
        | NamespaceCall::CreateBackup(_)
        | NamespaceCall::VerifyBackup { .. }
        | NamespaceCall::RestoreBackup { .. } => Action::Maintain,
        NamespaceCall::Delete
        | NamespaceCall::Undelete
        | NamespaceCall::DeleteSnapshot { .. }
        | NamespaceCall::DeleteBackup { .. } => Action::Manage,
        #[cfg(feature = "postgres")]
        NamespaceCall::Synonyms | NamespaceCall::Compaction => Action::Inspect,
        #[cfg(feature = "postgres")]
        NamespaceCall::SetSynonyms(_)
        | NamespaceCall::SetCompaction(_)
        | NamespaceCall::SetMetadata(_) => Action::Manage,
    }
}

async fn run_as_tenant(tenant: &Tenant, call: NamespaceCall<'_>) -> Result<Value> {
    let caller = tenant.caller();
    let clock = caller.service().clock();
    let started_ms = clock.monotonic_ms();
    let elapsed_ms = || clock.monotonic_ms().saturating_sub(started_ms);
    match call {
        NamespaceCall::Schema => to_json(schema_view(&tenant.describe().await?.schema)),
        NamespaceCall::Metadata => to_json(
            metadata_view(&tenant.metadata().await?, MetadataVersion::V2)
                .with_distribution(tenant.distribution().await?),
        ),
        NamespaceCall::Stats => to_json(StatsReply::from(&tenant.stats().await?)),
        NamespaceCall::ModelInput { model } => {
            to_json(ModelInput::from(tenant.model_input(model).await?))
        }
        NamespaceCall::Query(body) => {
            let mut query = parse(caller, body, parse_query).await?;
            let response = tenant.run_query(&mut query).await?;
            decode(&encode_query(&response, query.format, elapsed_ms())?)
        }
        NamespaceCall::Write(body) => match parse(caller, body, parse_write).await? {
            WriteBody::Batch(batch) => to_status(tenant.write(*batch, None).await.map(drop)),
            WriteBody::Fork(_) => Err(Error::internal("a write names a source")),
        },
        NamespaceCall::Branch(body) => {
            let source = parse(caller, body, parse_branch).await?;
            let report = tenant.branch_from(&source).await?;
            to_json(copy_reply(&report, elapsed_ms()))
        }
        NamespaceCall::Delete => to_status(tenant.delete().await),
        NamespaceCall::Undelete => to_status(tenant.undelete().await),
        NamespaceCall::IcebergTable { schema } => Ok(iceberg::table(
            &tenant.iceberg_table(iceberg::parse_schema(schema)?).await?,
        )),
        NamespaceCall::RewriteSegment => wait_for(&*tenant.begin_rewrite(1).await?).await,
        NamespaceCall::ListSnapshots => to_json(Snapshots::from(tenant.snapshots().await?)),
        NamespaceCall::CreateSnapshot(body) => {
            let name = parse(caller, body, parse_snapshot).await?;
            let snapshot = tenant.create_snapshot(&name).await?;
            to_json(CheckpointView::from((name, snapshot)))
        }
        NamespaceCall::DeleteSnapshot { name } => to_status(tenant.delete_snapshot(name).await),
        NamespaceCall::RestoreSnapshot { name, body } => {
            let restore = parse(caller, body, parse_snapshot_restore).await?;
            let tenant = tenant.clone().including_erased(restore.includes_erased);
            let report = tenant
                .restore_snapshot(name, restore.target.as_ref())
                .await?;
            to_json(RestoreReply::new(&report, elapsed_ms()))
        }
        NamespaceCall::ListBackups { url } => to_json(Backups::from(tenant.backups(url).await?)),
        NamespaceCall::CreateBackup(body) => {
            let (name, url, is_full) = parse(caller, body, parse_backup).await?;
            let operation = tenant.begin_backup(name, url, is_full).await?;
            wait_for(&operation).await
        }
        NamespaceCall::VerifyBackup { name, url } => {
            let operation = tenant
                .begin_verification(name.to_owned(), url.map(str::to_owned))
                .await?;
            wait_for(&operation).await
        }
        NamespaceCall::DeleteBackup { name, url } => {
            to_status(tenant.delete_backup(name, url).await)
        }
        NamespaceCall::RestoreBackup { name, body } => {
            let restore = parse(caller, body, parse_backup_restore).await?;
            let tenant = tenant.clone().including_erased(restore.includes_erased);
            let operation = tenant
                .begin_restore(name.to_owned(), restore.url, restore.target)
                .await?;
            wait_for(&operation).await
        }
        #[cfg(feature = "postgres")]
        NamespaceCall::Synonyms => to_json(synonyms::Synonyms {
            synonyms: tenant.synonyms().await?,
        }),
        #[cfg(feature = "postgres")]
        NamespaceCall::SetSynonyms(body) => {
            let rules = parse(caller, body, synonyms::parse_synonyms).await?;
            to_status(tenant.set_synonyms(&rules).await)
        }
        #[cfg(feature = "postgres")]
        NamespaceCall::Compaction => {
            let stats = tenant.stats().await?;
            to_json(compaction::CompactionConfig::new(
                &stats.compaction,
                stats.purges_soft_deleted,
            ))
        }
        #[cfg(feature = "postgres")]
        NamespaceCall::SetCompaction(body) => {
            let change = parse(caller, body, compaction::parse_compaction).await?;
            to_status(tenant.update_compaction(change).await.map(drop))
        }
        #[cfg(feature = "postgres")]
        NamespaceCall::SetMetadata(body) => {
            let (change, sharding) = parse(caller, body, settings::parse_metadata_update).await?;
            if let Some(sharding) = sharding {
                tenant.set_shards(sharding.0).await?;
            }
            to_status(tenant.update_metadata(change).await.map(drop))
        }
    }
}

async fn run_as_operator(caller: &Caller, call: OperatorCall<'_>) -> Result<Value> {
    let operator = caller.operator()?;
    let page = |cursor: &str| Page::parse(&Parameters::from_iter([("cursor", cursor)]));
    match call {
        OperatorCall::ListKeys { cursor } => to_json(operator.keys(page(cursor)?).await?),
        OperatorCall::CreateKey(body) => {
            let (spec, limit) = parse(caller, body, parse_key).await?;
            to_json(operator.create_key(spec, limit).await?)
        }
        OperatorCall::KeyQuotas { name } => to_json(operator.key_quotas(name).await?),
        OperatorCall::SetKeyQuotas { name, body } => {
            let limit = parse(caller, body, parse_key_quotas).await?;
            to_json(operator.set_key_quotas(name, limit).await?)
        }
        OperatorCall::RotateKey { name, body } => {
            let grace_seconds = parse(caller, body, parse_rotation).await?;
            to_json(operator.rotate_key(name, grace_seconds).await?)
        }
        OperatorCall::RevokeKey { name } => to_status(operator.revoke_key(name).await),
        OperatorCall::ListTenants { cursor } => to_json(operator.tenants(page(cursor)?).await?),
        OperatorCall::CreateTenant(body) => {
            let (name, display_name, quotas) = parse(caller, body, parse_tenant).await?;
            to_json(operator.create_tenant(name, display_name, quotas).await?)
        }
        OperatorCall::SetQuotas { name, body } => {
            let name = NamespaceName::parse(name)?;
            let update = parse(caller, body, parse_quotas).await?;
            to_json(operator.set_quotas(&name, update).await?)
        }
        OperatorCall::SetStatus { name, body } => {
            let name = NamespaceName::parse(name)?;
            let status = parse(caller, body, parse_status).await?;
            to_json(operator.set_status(&name, status).await?)
        }
        OperatorCall::DeleteTenant { name } => {
            let name = NamespaceName::parse(name)?;
            to_status(operator.delete_tenant(&name).await)
        }
        OperatorCall::Totals => to_json(operator.totals().await?),
        OperatorCall::AuditLog { cursor } => to_json(operator.audit_log(page(cursor)?).await?),
    }
}

/// Parses a body as a server would. Its memory is released at once, since no other request competes for it.
async fn parse<T: Send + 'static>(
    caller: &Caller,
    body: &Value,
    parser: fn(&[u8], &Meter) -> Result<T>,
) -> Result<T> {
    Ok(caller.parse(body, parser).await?.0)
}

async fn wait_for(operation: &Operation) -> Result<Value> {
    let outcome = operation.ended().await;
    to_json(ReportView::from_outcome(operation, &outcome)?)
}

fn to_status(outcome: Result<()>) -> Result<Value> {
    outcome.and_then(|()| to_json(Status::OK))
}

/// Goes through text, since `to_value` would widen an `f32` to digits that no server sends.
fn to_json(reply: impl Serialize) -> Result<Value> {
    decode(&serde_json::to_vec(&reply).map_err(invalid_response)?)
}

fn decode(bytes: &[u8]) -> Result<Value> {
    serde_json::from_slice(bytes).map_err(invalid_response)
}

fn invalid_response(error: serde_json::Error) -> Error {
    Error::internal("cannot render the response as JSON").with_source(error)
}

/// Converts an error of the service to the one that a command would get from a server.
fn to_refusal(error: Error) -> Error {
    let body = to_json(ErrorReply::new(&error, "")).unwrap_or_default();
    refusal(status_code(&error), &body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Code, ErrorKind, Fact};

    #[test]
    fn bucket_client_maps_service_errors_to_the_kind_and_code_of_a_server_refusal() {
        use ErrorKind::{InvalidRequest, NotFound, OutcomeUnknown, QuotaExceeded, Unavailable};
        for (kind, code, expected_refusal) in [
            (
                InvalidRequest,
                Code::InvalidNamespaceName,
                (InvalidRequest, Code::ServerRefused),
            ),
            (
                NotFound,
                Code::NamespaceNotFound,
                (NotFound, Code::ServerRefused),
            ),
            (
                OutcomeUnknown,
                Code::ServerRefused,
                (Unavailable, Code::ServerRefused),
            ),
            (
                QuotaExceeded,
                Code::RateLimited,
                (Unavailable, Code::RateLimited),
            ),
            (
                QuotaExceeded,
                Code::QuotaExceeded,
                (QuotaExceeded, Code::QuotaExceeded),
            ),
        ] {
            let error = to_refusal(Error::new(kind, code, "refused").with_fact(Fact::Limit(7)));
            assert_eq!((error.kind(), error.code()), expected_refusal);
            assert_eq!(error.message(), "refused");
            assert_eq!(error.facts(), [Fact::Limit(7)]);
        }
    }
}
