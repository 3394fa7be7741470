//! Cloud client configuration: the provider's environment variables, overridden by Elacsym's settings. Pure.

use std::collections::BTreeMap;
use std::str::FromStr;

use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use url::Url;

use crate::store::error::bad_url;
use crate::store::{Provider, StoreOptions};

impl Provider {
    /// The supported credential sources, for messages.
    pub(crate) fn credential_sources(self) -> &'static str {
        match self {
            Self::S3 => {
                "set `storage.access_key_id` and `storage.secret_access_key`, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
                 or give the machine a role; ~/.aws, profiles and SSO are not read"
            }
            Self::Google => {
                "set GOOGLE_APPLICATION_CREDENTIALS to the key file of a service account or a user, or give the machine a \
                 service account; files of type `external_account` are not supported"
            }
            Self::Azure => {
                "set `storage.access_key_id` and `storage.secret_access_key` to the account and its base64 key, or \
                 AZURE_STORAGE_ACCOUNT_NAME with a SAS token, a service principal or a managed identity"
            }
        }
    }

    /// The canonical name of the client option that a variable sets.
    fn option_name(self, variable: &str) -> Option<String> {
        fn canonical_name<K: FromStr + AsRef<str>>(variable: &str) -> Option<String> {
            Some(
                variable
                    .to_ascii_lowercase()
                    .parse::<K>()
                    .ok()?
                    .as_ref()
                    .to_owned(),
            )
        }
        match self {
            Self::S3 if variable.starts_with("AWS_") => {
                canonical_name::<AmazonS3ConfigKey>(variable)
            }
            Self::Google if variable.starts_with("GOOGLE_") || variable == "SERVICE_ACCOUNT" => {
                canonical_name::<GoogleConfigKey>(variable)
            }
            Self::Azure if variable.starts_with("AZURE_") || variable == "IDENTITY_ENDPOINT" => {
                canonical_name::<AzureConfigKey>(variable)
            }
            _ => None,
        }
    }
}

/// Options of an `object_store` client, by canonical name. Contains secrets, hence no `Debug`.
#[derive(Clone)]
pub(crate) struct ClientConfig {
    pub(crate) provider: Provider,
    values: BTreeMap<String, String>,
}

impl ClientConfig {
    pub(crate) fn new(provider: Provider, bucket: &str, options: &StoreOptions) -> Self {
        let values = options
            .environment
            .iter()
            .filter_map(|(name, value)| Some((provider.option_name(name)?, value.to_owned())));
        let mut config = Self {
            provider,
            values: values.collect(),
        };
        config.set("allow_http", options.allow_http);
        config.set("timeout", format!("{}ms", options.request_timeout_ms));
        config
            .values
            .entry("connect_timeout".to_owned())
            .or_insert(format!("{}ms", options.connect_timeout_ms));
        match provider {
            Provider::S3 => config.set_s3(bucket, options),
            Provider::Google => config.set_google(bucket, options),
            Provider::Azure => config.set_azure(bucket, options),
        }
        config
    }

    fn set_s3(&mut self, bucket: &str, options: &StoreOptions) {
        self.set("aws_bucket", bucket);
        // Some stores lack the bulk call.
        self.set("aws_disable_bulk_delete", true);
        self.unset(&["aws_conditional_put", "aws_s3_express"]);
        if let Some(endpoint) = &options.endpoint {
            self.set("aws_endpoint_url_s3", endpoint);
        }
        // A bucket with Object Lock demands a checksum, which the signature has computed anyway. Other stores may reject the header.
        let is_amazon = self.s3_endpoint().is_none_or(|endpoint| {
            (endpoint.domain()).is_some_and(|host| host.ends_with(".amazonaws.com"))
        });
        if is_amazon && self.get("aws_checksum_algorithm").is_none() {
            self.set("aws_checksum_algorithm", "sha256");
        }
        if let Some(region) = &options.region {
            self.set("aws_region", region);
        }
        if let (Some(id), Some(secret)) = (&options.access_key_id, &options.secret_access_key) {
            // The token belongs to the environment's key or, if there is none, to a temporary key in the settings.
            if !self
                .get("aws_access_key_id")
                .map_or(id.starts_with("ASIA"), |other| other == id)
            {
                self.unset(&["aws_session_token"]);
            }
            self.unset(&["aws_skip_signature"]);
            self.set("aws_access_key_id", id);
            self.set("aws_secret_access_key", secret);
        }
    }

    fn set_google(&mut self, bucket: &str, options: &StoreOptions) {
        self.set("google_bucket", bucket);
        if let Some(endpoint) = &options.endpoint {
            self.set("google_base_url", endpoint.trim_end_matches('/'));
        }
    }

    fn set_azure(&mut self, container: &str, options: &StoreOptions) {
        self.set("azure_container_name", container);
        if let Some(endpoint) = &options.endpoint {
            self.unset(&["azure_storage_use_emulator"]);
            self.set("azure_storage_endpoint", endpoint);
        }
        if let (Some(account), Some(key)) = (&options.access_key_id, &options.secret_access_key) {
            self.unset(&["azure_skip_signature"]);
            self.set("azure_credential_type", "access_key");
            self.set("azure_storage_account_name", account);
            self.set("azure_storage_account_key", key);
        }
    }

    fn set(&mut self, name: &str, value: impl ToString) {
        self.values.insert(name.to_owned(), value.to_string());
    }

    fn unset(&mut self, names: &[&str]) {
        self.values
            .retain(|name, _| !names.contains(&name.as_str()));
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    fn is_enabled(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| {
            matches!(
                &*value.to_ascii_lowercase(),
                "1" | "true" | "on" | "yes" | "y"
            )
        })
    }

    /// Refuses options under which the client would silently do something other than they say. Errors: `invalid_store_url`.
    pub(crate) fn check(&self, options: &StoreOptions) -> crate::error::Result<()> {
        if self.provider != Provider::S3 {
            return Ok(());
        }
        self.check_s3_bucket(options)?;
        self.check_s3_role()
    }

    /// The client skips a role whose variables are incomplete, and goes on to another, at last that of the machine.
    fn check_s3_role(&self) -> crate::error::Result<()> {
        let is_set = |name| self.get(name).is_some();
        if self.is_anonymous() || is_set("aws_access_key_id") || is_set("aws_secret_access_key") {
            return Ok(());
        }
        if is_set("aws_web_identity_token_file") {
            if is_set("aws_role_arn") {
                return Ok(());
            }
            return Err(bad_url(
                "AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN, which is not set: set both, or neither",
            ));
        }
        if is_set("aws_container_credentials_full_uri")
            && !is_set("aws_container_authorization_token_file")
            && !is_set("aws_container_credentials_relative_uri")
        {
            return Err(bad_url(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE, which is not set, and \
                 AWS_CONTAINER_AUTHORIZATION_TOKEN is not read: write the token to a file and name that file, or set access keys",
            ));
        }
        Ok(())
    }

    /// With virtual-hosted requests and an endpoint, the client ignores the bucket's name, and uses the endpoint's bucket.
    fn check_s3_bucket(&self, options: &StoreOptions) -> crate::error::Result<()> {
        let Some(endpoint) = self.s3_endpoint() else {
            return Ok(());
        };
        let bucket = self.get("aws_bucket").unwrap_or_default();
        let is_bucket_of_endpoint = match &options.endpoint_bucket {
            Some(endpoint_bucket) => endpoint_bucket == bucket,
            None => names_bucket(&endpoint, bucket),
        };
        if is_bucket_of_endpoint || !self.is_enabled("aws_virtual_hosted_style_request") {
            return Ok(());
        }
        Err(bad_url(format!(
            "bucket `{bucket}` cannot be reached: with AWS_VIRTUAL_HOSTED_STYLE_REQUEST an endpoint stands for one bucket, and \
             this one does not stand for `{bucket}`; use an endpoint such as `https://{bucket}.HOST`, for a second bucket in \
             `remote.endpoint`"
        )))
    }

    /// The endpoint of S3 that a setting or a variable gives.
    fn s3_endpoint(&self) -> Option<Url> {
        let endpoint = self
            .get("aws_endpoint_url_s3")
            .or(self.get("aws_endpoint"))?;
        Url::parse(endpoint).ok()
    }

    /// Whether requests are sent without credentials.
    pub(crate) fn is_anonymous(&self) -> bool {
        [
            "aws_skip_signature",
            "google_skip_signature",
            "azure_skip_signature",
        ]
        .iter()
        .any(|name| self.is_enabled(name))
    }

    /// Applies all options to the provider's builder.
    pub(crate) fn apply<B, K: FromStr>(
        &self,
        builder: B,
        set: impl Fn(B, K, String) -> B,
    ) -> Result<B, K::Err> {
        self.values
            .iter()
            .try_fold(builder, |builder, (name, value)| {
                Ok(set(builder, name.parse()?, value.clone()))
            })
    }

    /// The effective endpoint, without user, password or query; `None` if it is not a URL.
    pub(crate) fn endpoint(&self) -> Option<String> {
        let get_either = |name, fallback_name| self.get(name).or(self.get(fallback_name));
        let (configured_url, default_url) = match self.provider {
            Provider::S3 => {
                let region = get_either("aws_region", "aws_default_region").unwrap_or("us-east-1");
                (
                    get_either("aws_endpoint_url_s3", "aws_endpoint"),
                    format!("https://s3.{region}.amazonaws.com"),
                )
            }
            Provider::Google => (
                self.get("google_base_url"),
                "https://storage.googleapis.com".to_owned(),
            ),
            Provider::Azure if self.is_enabled("azure_storage_use_emulator") => {
                return Some("the Azure emulator".to_owned());
            }
            Provider::Azure => {
                let account = self.get("azure_storage_account_name").unwrap_or("account");
                let domain = if self.is_enabled("azure_use_fabric_endpoint") {
                    "fabric.microsoft.com"
                } else {
                    "core.windows.net"
                };
                (
                    self.get("azure_storage_endpoint"),
                    format!("https://{account}.blob.{domain}"),
                )
            }
        };
        let url = Url::parse(configured_url.unwrap_or(&default_url))
            .ok()
            .filter(Url::has_host)?;
        Some(url.origin().ascii_serialization() + url.path().trim_end_matches('/'))
    }
}

/// Whether an endpoint has a bucket's name as its path, or else at the start of its host.
fn names_bucket(endpoint: &Url, bucket: &str) -> bool {
    let path = endpoint.path().trim_matches('/');
    if !path.is_empty() {
        return path == bucket;
    }
    let after_bucket = endpoint.domain().and_then(|host| host.strip_prefix(bucket));
    after_bucket.is_some_and(|rest| rest.starts_with('.'))
}
