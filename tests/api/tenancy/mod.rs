//! Keys, tokens, quotas, statuses, usage and connections, on servers that require a key and share a manual clock.

mod admin;
mod aliases;
mod browsers;
mod claims;
mod clearing;
mod commands;
mod connections;
mod creation;
mod deadline;
mod erasure;
mod gauges;
mod hidden_paths;
mod history;
mod keys;
mod matrix;
mod models;
mod policy;
#[cfg(feature = "qdrant")]
mod qdrant;
mod quotas;
mod revoked;
mod scale_to_zero;
mod sizes;
mod spending;
mod tokens;
mod usage;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, header};
use elacsym::http::router;
use elacsym_api::tenancy::Tenancy;
use elacsym_engine::config::{KeyDigest, Settings};
use elacsym_engine::store::object::ObjectBucket;
use futures::StreamExt;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::rig::{QUERY, Rig, WRITE};
use super::slow::SlowBucket;
use super::{DIGEST, request, state_over};

/// The key of the settings.
const OPERATOR: &str = "secret";
const KEYS: &str = "/v1/admin/keys";
const TENANTS: &str = "/v1/admin/namespaces";

struct Server {
    rig: Rig,
    app: Router,
    tenancy: Arc<Tenancy>,
    settings: Settings,
}

#[derive(Debug)]
struct Reply {
    status: u16,
    headers: HeaderMap,
    text: String,
    json: Value,
}

impl Reply {
    #[track_caller]
    fn ok(self) -> Value {
        assert!(
            matches!(self.status, 200 | 202),
            "{} {}",
            self.status,
            self.text
        );
        self.json
    }

    /// Expects an error whose message contains `part`.
    #[track_caller]
    fn refused(self, status: u16, part: &str) -> Self {
        // Iceberg's errors are objects.
        let error = &self.json["error"];
        let message = error.as_str().or(error["message"].as_str());
        let is_named = message.is_some_and(|message| message.contains(part));
        assert!(
            self.status == status && is_named,
            "expected {status} with `{part}`, found {} {}",
            self.status,
            self.text
        );
        self
    }
}

/// Builds a request. Text is sent as it is, and an empty key not at all.
fn request_as(key: &str, method: &str, path: &str, body: Value) -> Request<Body> {
    let body = match body {
        Value::Null => String::new(),
        Value::String(text) => text,
        json => json.to_string(),
    };
    let mut sent = request(method, path, body);
    if !key.is_empty() {
        sent.headers_mut().insert(
            header::AUTHORIZATION,
            format!("Bearer {key}").parse().expect("a header"),
        );
    }
    sent
}

fn all_rows() -> Value {
    json!({"rank_by": ["id", "asc"], "limit": 100, "include_attributes": true})
}

fn upsert(ids: impl IntoIterator<Item = u64>) -> Value {
    json!({"upsert_rows": ids.into_iter().map(|id| json!({"id": id, "n": id})).collect::<Value>()})
}

/// A rig whose store takes a millisecond for each request, so that concurrent ones interleave. Needs paused time.
pub(super) fn slow_rig() -> Rig {
    let inner = Arc::new(ObjectBucket::memory());
    Rig::on(
        Arc::new(SlowBucket {
            clock: crate::rig::starting_clock(),
            inner,
            read_ms: 1,
            write_ms: 1,
        }),
        |_| {},
    )
}

impl Server {
    async fn new() -> Self {
        Self::with(|_| {}).await
    }

    async fn with(change: impl FnOnce(&mut Settings)) -> Self {
        Self::with_rig(Rig::new(), change).await
    }

    async fn with_rig(rig: Rig, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings::default();
        settings.auth.key_digests = Vec::from_iter(KeyDigest::parse(&format!("root:{DIGEST}")));
        change(&mut settings);
        Self::on(rig, settings).await
    }

    async fn on(rig: Rig, settings: Settings) -> Self {
        let state = state_over(rig.engine.clone(), &settings);
        let tenancy = Arc::clone(&state.tenancy);
        tenancy.load().await.expect("valid settings");
        Self {
            rig,
            app: router(state),
            tenancy,
            settings,
        }
    }

    /// Starts another server on the same bucket.
    async fn another(&mut self) -> Self {
        Self::on(self.rig.another(), self.settings.clone()).await
    }

    /// Reads the access log, as the background loop does every second.
    async fn refresh(&self) {
        self.tenancy.log.refresh().await.expect("a readable log");
    }

    async fn call(&self, key: &str, method: &str, path: &str, body: Value) -> Reply {
        self.send(request_as(key, method, path, body)).await
    }

    async fn send(&self, request: Request<Body>) -> Reply {
        let response = self.app.clone().oneshot(request).await.expect("infallible");
        let (head, body) = response.into_parts();
        let text =
            String::from_utf8_lossy(&body.collect().await.expect("a body").to_bytes()).into_owned();
        Reply {
            status: head.status.as_u16(),
            headers: head.headers,
            json: serde_json::from_str(&text).unwrap_or_default(),
            text,
        }
    }

    async fn admin(&self, method: &str, path: &str, body: Value) -> Value {
        self.call(OPERATOR, method, path, body).await.ok()
    }

    async fn write(&self, body: Value) -> Reply {
        self.call(OPERATOR, "POST", WRITE, body).await
    }

    async fn query(&self, key: &str, body: Value) -> Reply {
        self.call(key, "POST", QUERY, body).await
    }

    /// Creates a key and returns its secret.
    async fn key(&self, spec: Value) -> String {
        self.admin("POST", KEYS, spec).await["key"]
            .as_str()
            .expect("a secret")
            .to_owned()
    }

    async fn scoped(&self, name: &str, role: &str, namespaces: &[&str]) -> String {
        self.key(json!({"name": name, "role": role, "namespaces": namespaces}))
            .await
    }

    async fn create(&self, id: &str, quotas: Value) {
        self.admin("POST", TENANTS, json!({"id": id, "quotas": quotas}))
            .await;
    }

    async fn set_quotas(&self, id: &str, quotas: Value) -> Value {
        self.admin("PUT", &format!("{TENANTS}/{id}/quotas"), quotas)
            .await
    }

    async fn set_status(&self, id: &str, status: &str) -> Value {
        self.admin(
            "PUT",
            &format!("{TENANTS}/{id}/status"),
            json!({"status": status}),
        )
        .await
    }

    async fn stats(&self, id: &str) -> Value {
        self.admin("GET", &format!("{TENANTS}/{id}/stats"), Value::Null)
            .await
    }

    /// Opens the change feed of `t`. Returns its chunks.
    async fn follow(&self, key: &str) -> impl futures::Stream<Item = String> + Unpin + use<> {
        let mut sent = request_as(
            key,
            "POST",
            QUERY,
            json!({"since": {"seq": 1}, "follow": true, "include_attributes": true}),
        );
        sent.headers_mut().insert(
            header::ACCEPT,
            "text/event-stream".parse().expect("a header"),
        );
        let response = self.app.clone().oneshot(sent).await.expect("infallible");
        assert_eq!(response.status(), 200);
        response
            .into_body()
            .into_data_stream()
            .map(|chunk| String::from_utf8_lossy(&chunk.expect("a chunk")).into_owned())
    }
}
