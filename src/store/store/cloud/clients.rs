//! The `object_store` clients of an HTTP store, and their shared credential provider.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderMap, HeaderValue};
use object_store::aws::{AmazonS3Builder, AwsCredentialProvider};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, ClientOptions, CredentialProvider, RetryConfig};

use super::config::ClientConfig;
use super::error_page::ErrorPage;
use super::transport::{SharedConnector, StoreConnector};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::store::error::{describe, root_cause};
use crate::store::object::{Clients, EncryptingClient};
use crate::store::{Provider, StoreOptions};

/// Retries per credential request. A commit is never retried, so one failed refresh must not fail it.
const CREDENTIAL_RETRIES: usize = 2;

/// Headers that the instance metadata services of AWS, Google and Azure require.
const METADATA_HEADERS: [&str; 3] = [
    "x-aws-ec2-metadata-token-ttl-seconds",
    "metadata-flavor",
    "metadata",
];

impl Clients {
    /// Builds the clients and fetches their credentials. Errors: `invalid_store_url`, `no_credentials`.
    pub(crate) async fn connect(config: &ClientConfig, options: &StoreOptions) -> Result<Self> {
        let provider = config.provider;
        let settings_error = |error| invalid_settings(provider, &error);
        let is_disabled =
            provider == Provider::S3 && options.environment.is_true("AWS_EC2_METADATA_DISABLED");
        let credential_connector = CredentialConnector {
            instance_metadata: options.instance_metadata && !is_disabled,
        };
        let store_connector = StoreConnector {
            timeout_ms: options.request_timeout_ms,
        };
        // The three builders have the same methods and no trait in common.
        macro_rules! connect {
            ($builder:ty) => {{
                let builder = config
                    .apply(<$builder>::new(), <$builder>::with_config)
                    .map_err(settings_error)?;
                let source = builder
                    .clone()
                    .with_http_connector(credential_connector)
                    .with_retry(retry_config(CREDENTIAL_RETRIES));
                let credentials = Arc::clone(source.build().map_err(settings_error)?.credentials());
                if !config.is_anonymous() {
                    fetch_credentials(provider, &*credentials).await?;
                }
                let builder = builder
                    .with_credentials(Arc::clone(&credentials))
                    .with_http_connector(store_connector);
                let build_client = |max_retries| {
                    builder
                        .clone()
                        .with_retry(retry_config(max_retries))
                        .build()
                        .map(Arc::new)
                        .map_err(settings_error)
                };
                let retrying_client = build_client(options.retries_max)?;
                let clients = Self {
                    single_try_client: build_client(0)?,
                    paginated_client: retrying_client.clone(),
                    retrying_client,
                    encrypting_client: None,
                };
                (clients, credentials)
            }};
        }
        Ok(match provider {
            Provider::S3 => {
                let (clients, credentials) = connect!(AmazonS3Builder);
                let factory = encrypting_clients(config.clone(), credentials, store_connector);
                Self {
                    encrypting_client: Some(factory),
                    ..clients
                }
            }
            Provider::Google => connect!(GoogleCloudStorageBuilder).0,
            Provider::Azure => connect!(MicrosoftAzureBuilder).0,
        })
    }
}

/// Returns the maker of S3 clients that write under a key, in one attempt. A client's key is fixed, but making one is cheap.
fn encrypting_clients(
    config: ClientConfig,
    credentials: AwsCredentialProvider,
    connector: StoreConnector,
) -> EncryptingClient {
    let connector = SharedConnector {
        inner: connector,
        client: Arc::default(),
    };
    Box::new(move |key| {
        let mut headers = HeaderMap::new();
        if !key.context.is_empty() {
            let context = BASE64_STANDARD.encode(serde_json::json!(key.context).to_string());
            let context = HeaderValue::from_str(&context).ok()?;
            headers.insert("x-amz-server-side-encryption-context", context);
        }
        let options = ClientOptions::new().with_default_headers(headers);
        let builder = AmazonS3Builder::new().with_client_options(options);
        let client = (config.apply(builder, AmazonS3Builder::with_config).ok()?)
            .with_sse_kms_encryption(&key.name)
            .with_credentials(Arc::clone(&credentials))
            .with_http_connector(connector.clone())
            .with_retry(retry_config(0))
            .build();
        Some(Arc::new(client.ok()?))
    })
}

/// Fetches credentials once, so that missing credentials are reported clearly at startup.
pub(crate) async fn fetch_credentials<C>(
    provider: Provider,
    source: &dyn CredentialProvider<Credential = C>,
) -> Result<()> {
    source.get_credential().await.map(drop).map_err(|error| {
        let cause = describe(&error);
        let message = format!(
            "no credentials for the store ({cause}): {}",
            provider.credential_sources()
        );
        Error::new(ErrorKind::Unavailable, Code::NoCredentials, message)
    })
}

/// Describes a builder error without its message, which may contain a secret.
fn invalid_settings(provider: Provider, error: &object_store::Error) -> Error {
    let cause = match root_cause(error).downcast_ref::<std::io::Error>() {
        Some(error) => format!("the file of the store's credentials cannot be read ({error})"),
        None => "the store's settings or variables are incomplete or malformed".to_owned(),
    };
    Error::new(
        ErrorKind::InvalidRequest,
        Code::InvalidStoreUrl,
        format!("{cause}: {}", provider.credential_sources()),
    )
}

fn retry_config(max_retries: usize) -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(50),
            max_backoff: Duration::from_secs(1),
            base: 2.0,
        },
        max_retries,
        retry_timeout: Duration::from_secs(30),
    }
}

/// The connector for credential requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CredentialConnector {
    pub(crate) instance_metadata: bool,
}

impl HttpConnector for CredentialConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(CredentialTransport {
            inner: ReqwestConnector::default().connect(options)?,
            instance_metadata: self.instance_metadata,
        }))
    }
}

/// A client for credentials, which withholds error pages.
#[derive(Debug)]
struct CredentialTransport {
    inner: HttpClient,
    /// Whether to allow requests to instance metadata services, the last resort of every `object_store` credential chain.
    instance_metadata: bool,
}

#[async_trait]
impl HttpService for CredentialTransport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_for_metadata = METADATA_HEADERS
            .iter()
            .any(|name| request.headers().contains_key(*name));
        if is_for_metadata && !self.instance_metadata {
            let reason = "none are set, and `storage.instance_metadata` is off";
            return Err(HttpError::new_boxed(HttpErrorKind::Unknown, reason.into()));
        }
        let response = self.inner.execute(request).await?;
        if response.status().as_u16() < 400 {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let page = ErrorPage::read(&head.headers, body).await;
        Ok(HttpResponse::from_parts(head, page.summary().into()))
    }
}
