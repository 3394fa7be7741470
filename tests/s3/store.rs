//! The store that the variables `ELACSYM_TEST_STORE_*` name: `URL`, `ENDPOINT`, `KEY`, `SECRET` and, optionally, `REGION`.

#![allow(
    clippy::disallowed_methods,
    reason = "the script that starts the store says where it is"
)]
#![allow(
    dead_code,
    reason = "three suites share this file, and each uses a part"
)]

use std::sync::Arc;

use elacsym_store::runtime::{OsEntropy, SystemClock};
use elacsym_store::store::retry::{RetryLayer, RetryPolicy};
use elacsym_store::store::{Bucket, StoreOptions, open};
use elacsym_types::types::Entropy;

/// An empty prefix of that store.
pub(crate) struct Store {
    pub(crate) url: String,
    pub(crate) endpoint: String,
    region: String,
    key: String,
    /// For `gs://` the bearer token.
    secret: String,
}

impl Store {
    pub(crate) fn from_environment() -> Option<Self> {
        let variable = |name| std::env::var(format!("ELACSYM_TEST_STORE_{name}")).ok();
        let required =
            |name| variable(name).unwrap_or_else(|| panic!("ELACSYM_TEST_STORE_{name} is unset"));
        Some(Self {
            url: format!(
                "{}/{:032x}",
                variable("URL")?.trim_end_matches('/'),
                OsEntropy.next_u128()
            ),
            endpoint: required("ENDPOINT"),
            region: variable("REGION").unwrap_or("us-east-1".to_owned()),
            key: required("KEY"),
            secret: required("SECRET"),
        })
    }

    /// As `from_environment`, for a test that is skipped without a store.
    pub(crate) fn for_test(test: &str) -> Option<Self> {
        let store = Self::from_environment();
        if store.is_none() {
            crate::skip::skip(test, "ELACSYM_TEST_STORE_URL unset");
        }
        store
    }

    /// The environment of a server on it.
    pub(crate) fn environment(&self) -> [(&str, &str); 8] {
        [
            ("ELACSYM_STORAGE__URL", &self.url),
            ("ELACSYM_STORAGE__ENDPOINT", &self.endpoint),
            ("ELACSYM_STORAGE__REGION", &self.region),
            ("ELACSYM_STORAGE__ACCESS_KEY_ID", &self.key),
            ("ELACSYM_STORAGE__SECRET_ACCESS_KEY", &self.secret),
            ("ELACSYM_STORAGE__ALLOW_HTTP", "true"),
            ("ELACSYM_STORAGE__INSTANCE_METADATA", "false"),
            ("GOOGLE_BEARER_TOKEN", &self.secret),
        ]
    }

    pub(crate) async fn open(&self) -> Arc<dyn Bucket> {
        let options = StoreOptions {
            endpoint: Some(self.endpoint.clone()),
            region: Some(self.region.clone()),
            access_key_id: Some(self.key.clone()),
            secret_access_key: Some(self.secret.clone()),
            allow_http: true,
            environment: self.environment().into_iter().collect(),
            ..StoreOptions::default()
        };
        let bucket = open(&self.url, &options).await.expect("the bucket opens");
        Arc::new(RetryLayer::new(
            bucket,
            RetryPolicy::default(),
            Arc::new(SystemClock::new()),
            Arc::new(OsEntropy),
        ))
    }
}
