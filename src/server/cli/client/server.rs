//! Makes calls over HTTP.

use elacsym_api::wire::parameters::Parameters;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;

use super::call::{Call, ImportCall, NamespaceCall, OperatorCall};
use super::refusal::refusal;
use super::retry::while_rate_limited;
use super::target::TargetArgs;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::clock::sleep_ms;
use crate::types::NamespaceName;

const ALIASES_PATH: &str = "/v1/aliases";
const KEYS_PATH: &str = "/v1/admin/keys";
const TENANTS_PATH: &str = "/v1/admin/namespaces";
/// Interval between polls of a running operation, milliseconds.
const POLL_MS: u64 = 500;

/// A method, a path with its query string, and a body.
type Request<'a> = (Method, String, Option<&'a Value>);

/// The client of a server.
#[derive(Clone)]
pub(in crate::cli) struct ServerClient {
    http: reqwest::Client,
    url: String,
    api_key: Option<String>,
}

impl ServerClient {
    /// Errors: `InvalidRequest` for the certificates of the flags.
    pub(super) fn new(target: &TargetArgs) -> Result<Self> {
        let client_builder = target.server.http()?;
        // A server under backpressure may stop reading for a while.
        #[cfg(target_os = "linux")]
        let client_builder = client_builder.tcp_user_timeout(None);
        let http_client = client_builder.build();
        Ok(Self {
            http: http_client.map_err(|error| {
                Error::internal("cannot create an HTTP client").with_source(error)
            })?,
            url: target.server.url(),
            api_key: target.api_key.clone(),
        })
    }

    pub(super) async fn call(&self, call: Call<'_>) -> Result<Value> {
        let response = self.send_json(to_request(call)).await?;
        match call {
            Call::Namespace(name, call) if call.starts_operation() => {
                self.poll(name, response).await
            }
            _ => Ok(response),
        }
    }

    pub(super) async fn import(&self, import: ImportCall<'_>) -> Result<Value> {
        let mut request = self.request(
            Method::POST,
            &import_path(import.namespace, import.parameters),
        );
        if let Some(compression) = import.compression {
            request = request.header("content-encoding", compression);
        }
        if let Some(key) = import.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        self.send(request.body(reqwest::Body::wrap_stream(import.stream)))
            .await
    }

    #[cfg(feature = "postgres")]
    pub(super) async fn write_text(
        &self,
        name: &NamespaceName,
        body: bytes::Bytes,
    ) -> Result<Value> {
        let path = format!("/v2/namespaces/{name}");
        while_rate_limited(|| self.send(self.request(Method::POST, &path).body(body.clone()))).await
    }

    /// Sends a message of MCP, in the last revision that needs no headers for its contents.
    #[cfg(feature = "mcp")]
    pub(in crate::cli) async fn send_mcp(&self, message: &Value) -> Result<Value> {
        let request = self
            .request(Method::POST, crate::mcp::PATH)
            .header("content-type", "application/json")
            .header("accept", "application/json, text/event-stream")
            .header("mcp-protocol-version", "2025-11-25");
        self.send(request.body(message.to_string())).await
    }

    /// Waits for the operation that a response names, if it names one, and returns the result.
    async fn poll(&self, name: &NamespaceName, mut response: Value) -> Result<Value> {
        let Some(token) = response["token"].as_str() else {
            return Ok(response);
        };
        let path = format!("/v1/namespaces/{name}/operations/{}", percent_encode(token));
        while response["status"] == "running" {
            sleep_ms(POLL_MS).await;
            response = self.send_json((Method::GET, path.clone(), None)).await?;
        }
        if let Some(message) = response["result"]["error"]["detail"]["error"].as_str() {
            return Err(Error::new(
                ErrorKind::Unavailable,
                Code::ServerRefused,
                message,
            ));
        }
        Ok(response["result"]["success"].take())
    }

    async fn send_json(&self, (method, path, body): Request<'_>) -> Result<Value> {
        while_rate_limited(|| {
            let request = self.request(method.clone(), &path);
            self.send(match body {
                Some(body) => request.body(body.to_string()),
                None => request,
            })
        })
        .await
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = self.http.request(method, format!("{}{path}", self.url));
        match &self.api_key {
            Some(key) => request.bearer_auth(key),
            None => request,
        }
    }

    async fn send(&self, request: RequestBuilder) -> Result<Value> {
        let url = &self.url;
        let response = request.send().await.map_err(|error| {
            let message = format!("no response from {url} (`--url`, ELACSYM_URL)");
            Error::unavailable(message).with_source(error)
        })?;
        let status = response.status().as_u16();
        let bytes = response.bytes().await.map_err(|error| {
            Error::unavailable(format!("the response from {url} was truncated")).with_source(error)
        })?;
        let body: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        match status {
            200..300 => Ok(body),
            _ => Err(refusal(status, &body)),
        }
    }
}

/// The path and the query string of an import.
pub(in crate::cli) fn import_path(namespace: &NamespaceName, parameters: &Parameters) -> String {
    let pairs = parameters.pairs().iter();
    let pairs: Vec<String> = pairs
        .map(|(name, value)| format!("{name}={}", percent_encode(value)))
        .collect();
    format!("/v1/namespaces/{namespace}/bulk?{}", pairs.join("&"))
}

fn to_request(call: Call<'_>) -> Request<'_> {
    let path = match call {
        Call::Namespace(name, call) => return namespace_request(name, call),
        #[cfg(feature = "qdrant")]
        Call::Collection(name, call) => return call.to_request(name),
        Call::Operator(call) => return operator_request(call),
        Call::ListNamespaces { prefix, cursor } => {
            format!(
                "/v1/namespaces?prefix={}{}",
                percent_encode(prefix),
                optional_parameter("&cursor=", cursor)
            )
        }
        Call::ListAliases { cursor } => format!("{ALIASES_PATH}?cursor={}", percent_encode(cursor)),
        Call::Alias { name } => format!("{ALIASES_PATH}/{name}"),
        Call::PutAlias { name, body } => {
            return (Method::PUT, format!("{ALIASES_PATH}/{name}"), Some(body));
        }
        Call::DeleteAlias { name } => {
            return (Method::DELETE, format!("{ALIASES_PATH}/{name}"), None);
        }
        Call::Tiers => "/v1/admin/tiers".to_owned(),
        Call::Tenant { name } => format!("{TENANTS_PATH}/{}", percent_encode(name)),
        Call::TenantUsage { name } => format!("{TENANTS_PATH}/{}/stats", percent_encode(name)),
    };
    (Method::GET, path, None)
}

fn namespace_request<'a>(namespace: &NamespaceName, call: NamespaceCall<'a>) -> Request<'a> {
    let v1_path = format!("/v1/namespaces/{namespace}");
    let v2_path = format!("/v2/namespaces/{namespace}");
    let snapshot = |name: &str| format!("{v1_path}/snapshots/{}", percent_encode(name));
    let backup = |name: &str| format!("{v1_path}/backups/{}", percent_encode(name));
    let destination = |url: Option<&str>| optional_parameter("?destination_url=", url);
    match call {
        NamespaceCall::Schema => (Method::GET, format!("{v1_path}/schema"), None),
        NamespaceCall::Metadata => (Method::GET, format!("{v2_path}/metadata"), None),
        NamespaceCall::Stats => (Method::GET, format!("{v1_path}/stats"), None),
        NamespaceCall::ModelInput { model } => (
            Method::GET,
            format!("{v1_path}/model-input?model={}", percent_encode(model)),
            None,
        ),
        NamespaceCall::Query(body) => (Method::POST, format!("{v2_path}/query"), Some(body)),
        NamespaceCall::Write(body) | NamespaceCall::Branch(body) => {
            (Method::POST, v2_path, Some(body))
        }
        NamespaceCall::Delete => (Method::DELETE, v2_path, None),
        NamespaceCall::Undelete => (Method::POST, format!("{v1_path}/undelete"), None),
        NamespaceCall::IcebergTable { schema } => (
            Method::GET,
            format!("/iceberg/v1/namespaces/{schema}/tables/{namespace}"),
            None,
        ),
        NamespaceCall::RewriteSegment => {
            (Method::POST, format!("{v1_path}/compact?rewrite=1"), None)
        }
        NamespaceCall::ListSnapshots => (Method::GET, format!("{v1_path}/snapshots"), None),
        NamespaceCall::CreateSnapshot(body) => {
            (Method::POST, format!("{v1_path}/snapshots"), Some(body))
        }
        NamespaceCall::DeleteSnapshot { name } => (Method::DELETE, snapshot(name), None),
        NamespaceCall::RestoreSnapshot { name, body } => {
            (Method::POST, snapshot(name) + "/restore", Some(body))
        }
        NamespaceCall::ListBackups { url } => (
            Method::GET,
            format!("{v1_path}/backups{}", destination(url)),
            None,
        ),
        NamespaceCall::CreateBackup(body) => {
            (Method::POST, format!("{v1_path}/backups"), Some(body))
        }
        NamespaceCall::VerifyBackup { name, url } => (
            Method::GET,
            backup(name) + "/verify" + &destination(url),
            None,
        ),
        NamespaceCall::DeleteBackup { name, url } => {
            (Method::DELETE, backup(name) + &destination(url), None)
        }
        NamespaceCall::RestoreBackup { name, body } => {
            (Method::POST, backup(name) + "/restore", Some(body))
        }
        #[cfg(feature = "postgres")]
        NamespaceCall::Synonyms => (Method::GET, format!("{v1_path}/config/synonyms"), None),
        #[cfg(feature = "postgres")]
        NamespaceCall::SetSynonyms(body) => (
            Method::PUT,
            format!("{v1_path}/config/synonyms"),
            Some(body),
        ),
        #[cfg(feature = "postgres")]
        NamespaceCall::Compaction => (Method::GET, format!("{v1_path}/config/compaction"), None),
        #[cfg(feature = "postgres")]
        NamespaceCall::SetCompaction(body) => (
            Method::PUT,
            format!("{v1_path}/config/compaction"),
            Some(body),
        ),
        #[cfg(feature = "postgres")]
        NamespaceCall::SetMetadata(body) => {
            (Method::PATCH, format!("{v1_path}/metadata"), Some(body))
        }
    }
}

fn operator_request(call: OperatorCall<'_>) -> Request<'_> {
    let key = |name: &str| format!("{KEYS_PATH}/{}", percent_encode(name));
    let tenant = |name: &str| format!("{TENANTS_PATH}/{}", percent_encode(name));
    let page = |path: &str, cursor: &str| format!("{path}?cursor={}", percent_encode(cursor));
    match call {
        OperatorCall::ListKeys { cursor } => (Method::GET, page(KEYS_PATH, cursor), None),
        OperatorCall::CreateKey(body) => (Method::POST, KEYS_PATH.to_owned(), Some(body)),
        OperatorCall::KeyQuotas { name } => (Method::GET, key(name) + "/quotas", None),
        OperatorCall::SetKeyQuotas { name, body } => {
            (Method::PUT, key(name) + "/quotas", Some(body))
        }
        OperatorCall::RotateKey { name, body } => (Method::POST, key(name) + "/rotate", Some(body)),
        OperatorCall::RevokeKey { name } => (Method::DELETE, key(name), None),
        OperatorCall::ListTenants { cursor } => (Method::GET, page(TENANTS_PATH, cursor), None),
        OperatorCall::CreateTenant(body) => (Method::POST, TENANTS_PATH.to_owned(), Some(body)),
        OperatorCall::SetQuotas { name, body } => {
            (Method::PUT, tenant(name) + "/quotas", Some(body))
        }
        OperatorCall::SetStatus { name, body } => {
            (Method::PUT, tenant(name) + "/status", Some(body))
        }
        OperatorCall::DeleteTenant { name } => (Method::DELETE, tenant(name), None),
        OperatorCall::Totals => (Method::GET, "/v1/admin/stats".to_owned(), None),
        OperatorCall::AuditLog { cursor } => (Method::GET, page("/v1/admin/audit", cursor), None),
    }
}

/// A part of a query string, which is empty without a value.
fn optional_parameter(prefix: &str, value: Option<&str>) -> String {
    value.map_or_else(String::new, |value| {
        format!("{prefix}{}", percent_encode(value))
    })
}

/// Encodes a path segment or query parameter.
fn percent_encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes())
        .collect::<String>()
        .replace('+', "%20")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An import resumes only if this text is the same as in the interrupted run.
    #[test]
    fn import_path_keeps_the_order_and_encoding_of_parameters() {
        let namespace = NamespaceName::parse("docs").expect("a valid name");
        let parameters =
            Parameters::from_iter([("format", "csv"), ("map", "a b=c+d"), ("map", "e=f")]);
        assert_eq!(
            import_path(&namespace, &parameters),
            "/v1/namespaces/docs/bulk?format=csv&map=a%20b%3Dc%2Bd&map=e%3Df"
        );
    }
}
