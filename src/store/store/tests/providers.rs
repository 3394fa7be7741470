//! Precedence of settings over provider variables, and credential requests.

use async_trait::async_trait;
use object_store::client::{HttpConnector, HttpRequestBody};
use object_store::{ClientOptions, CredentialProvider};

use super::super::cloud::clients::{CredentialConnector, fetch_credentials};
use super::super::cloud::config::ClientConfig;
use super::super::cloud::provide_tls;
use super::super::open::location;
use super::super::{Provider, StoreOptions, open};
use super::opening::{keyed, serve};

fn with_variables(variables: &[(&str, &str)], options: StoreOptions) -> StoreOptions {
    StoreOptions {
        environment: variables.iter().copied().collect(),
        ..options
    }
}

#[test]
fn configured_endpoint_overrides_variables_and_secrets_are_redacted() {
    for (url, variable) in [
        ("s3://b", "AWS_ENDPOINT_URL_S3"),
        ("s3://b", "AWS_ENDPOINT_URL"),
        ("s3://b", "AWS_ENDPOINT"),
        ("gs://b", "GOOGLE_BASE_URL"),
        ("az://b", "AZURE_STORAGE_ENDPOINT"),
        ("az://b", "AZURE_ENDPOINT"),
    ] {
        let variables = [(variable, "https://user:secret@127.0.0.1:2/?sig=secret")];
        assert_eq!(
            location(url, &with_variables(&variables, StoreOptions::default())),
            format!("{url} at https://127.0.0.1:2")
        );
        assert_eq!(
            location(
                url,
                &with_variables(&variables, keyed("http://127.0.0.1:1"))
            ),
            format!("{url} at http://127.0.0.1:1")
        );
    }
}

#[test]
fn environment_variables_apply_only_to_unset_options() {
    use Provider::{Azure, Google, S3};
    for (provider, variable, option, expected) in [
        (S3, "AWS_PROXY_URL", "proxy_url", Some("x")),
        (
            Google,
            "GOOGLE_PROXY_CA_CERTIFICATE",
            "proxy_ca_certificate",
            Some("x"),
        ),
        (Azure, "AWS_PROXY_URL", "proxy_url", None),
        (S3, "AWS_REGION", "aws_region", Some("us-east-1")),
        (S3, "AWS_BUCKET_NAME", "aws_bucket", Some("b")),
        (S3, "AWS_ACCESS_KEY_ID", "aws_access_key_id", Some("test")),
        (S3, "AWS_SESSION_TOKEN", "aws_session_token", None),
        (S3, "AWS_TOKEN", "aws_session_token", None),
        (S3, "AWS_CONDITIONAL_PUT", "aws_conditional_put", None),
        (S3, "AWS_ALLOW_HTTP", "allow_http", Some("true")),
        (Google, "GOOGLE_TIMEOUT", "timeout", Some("30000ms")),
        (
            Azure,
            "AZURE_STORAGE_TOKEN",
            "azure_credential_type",
            Some("access_key"),
        ),
        (
            Azure,
            "AZURE_STORAGE_MASTER_KEY",
            "azure_storage_account_key",
            Some("test"),
        ),
        (
            Azure,
            "AZURE_STORAGE_USE_EMULATOR",
            "azure_storage_use_emulator",
            None,
        ),
    ] {
        let config = ClientConfig::new(
            provider,
            "b",
            &with_variables(&[(variable, "x")], keyed("http://127.0.0.1:1")),
        );
        assert_eq!(config.get(option), expected, "{variable}");
    }
}

#[test]
fn aws_session_token_is_ignored_if_settings_name_a_different_access_key() {
    for (in_settings, in_environment, is_kept) in [
        ("ASIA1", "ASIA1", true),
        ("ASIA1", "", true),
        ("ASIA1", "ASIA2", false),
    ] {
        let options = StoreOptions {
            access_key_id: Some(in_settings.to_owned()),
            ..keyed("http://127.0.0.1:1")
        };
        let options = with_variables(
            &[
                ("AWS_ACCESS_KEY_ID", in_environment),
                ("AWS_SESSION_TOKEN", "t"),
            ],
            options,
        );
        assert_eq!(
            ClientConfig::new(Provider::S3, "b", &options)
                .get("aws_session_token")
                .is_some(),
            is_kept
        );
    }
}

/// A credential provider that queries a loopback mock with one header.
#[derive(Debug)]
struct Mock(CredentialConnector, &'static str);

#[async_trait]
impl CredentialProvider for Mock {
    type Credential = ();

    async fn get_credential(&self) -> object_store::Result<std::sync::Arc<()>> {
        let url = serve(vec!["HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"]);
        let request = http::Request::get(url)
            .header(self.1, "1")
            .body(HttpRequestBody::empty());
        let client = self
            .0
            .connect(&ClientOptions::new().with_allow_http(true))?;
        let answer = client.execute(request.expect("a request")).await;
        answer
            .map(|_| ().into())
            .map_err(|error| object_store::Error::Generic {
                store: "mock",
                source: error.into(),
            })
    }
}

#[tokio::test]
async fn instance_metadata_is_queried_only_if_enabled_and_the_error_names_the_setting() {
    provide_tls();
    let fetch = async |instance_metadata, header| {
        fetch_credentials(
            Provider::S3,
            &Mock(CredentialConnector { instance_metadata }, header),
        )
        .await
    };
    for header in [
        "X-aws-ec2-metadata-token-ttl-seconds",
        "Metadata-Flavor",
        "Metadata",
    ] {
        fetch(true, header).await.expect("allowed");
        let error = fetch(false, header).await.expect_err("not allowed");
        let names = [
            "no credentials",
            "storage.instance_metadata",
            "storage.access_key_id",
        ];
        assert!(
            names.iter().all(|name| error.message().contains(name)),
            "{error}"
        );
    }
    fetch(false, "Accept")
        .await
        .expect("a token service is no metadata service");
}

#[test]
fn virtual_hosted_endpoint_serves_only_the_bucket_that_it_stands_for() {
    for (bucket, endpoint, endpoint_bucket, is_accepted) in [
        ("data", "https://files.example", Some("data"), true),
        ("vault", "https://data.s3.example", Some("data"), false),
        (
            "vault",
            "https://vault.eu.s3.example",
            Some("vault.eu"),
            false,
        ),
        ("vault", "https://vault.s3.example", None, true),
        ("vault", "https://s3.example/vault/", None, true),
        ("vault", "https://data.s3.example", None, false),
        ("vault", "https://vault-old.s3.example", None, false),
        ("vault", "https://vault.example/data", None, false),
        ("vault", "https://s3.example", None, false),
    ] {
        for variable in [None, Some("AWS_ENDPOINT_URL"), Some("AWS_ENDPOINT_URL_S3")] {
            for is_virtual_hosted in [false, true] {
                let style = is_virtual_hosted.to_string();
                let mut variables = vec![("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", style.as_str())];
                variables.extend(variable.map(|name| (name, endpoint)));
                let options = StoreOptions {
                    endpoint: variable.is_none().then(|| endpoint.to_owned()),
                    endpoint_bucket: endpoint_bucket.map(str::to_owned),
                    ..StoreOptions::default()
                };
                let options = with_variables(&variables, options);
                let outcome = ClientConfig::new(Provider::S3, bucket, &options).check(&options);
                assert_eq!(
                    outcome.is_ok(),
                    is_accepted || !is_virtual_hosted,
                    "{bucket} {endpoint} {variables:?}"
                );
            }
        }
    }
}

#[test]
fn writes_have_a_checksum_on_amazon_and_elsewhere_only_on_request() {
    for (variables, expected) in [
        (&[][..], Some("sha256")),
        (
            &[("AWS_ENDPOINT_URL", "https://s3.eu-west-1.amazonaws.com")][..],
            Some("sha256"),
        ),
        (
            &[("AWS_CHECKSUM_ALGORITHM", "crc64nvme")][..],
            Some("crc64nvme"),
        ),
        (&[("AWS_ENDPOINT_URL", "https://s3.example")][..], None),
    ] {
        let options = with_variables(variables, StoreOptions::default());
        let config = ClientConfig::new(Provider::S3, "b", &options);
        assert_eq!(
            config.get("aws_checksum_algorithm"),
            expected,
            "{variables:?}"
        );
    }
}

#[test]
fn role_with_incomplete_variables_is_refused_unless_an_earlier_source_applies() {
    let full_uri = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    let web_token = "AWS_WEB_IDENTITY_TOKEN_FILE";
    for (names, missing) in [
        (
            vec![full_uri],
            Some("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        ),
        (
            vec![full_uri, "AWS_CONTAINER_AUTHORIZATION_TOKEN"],
            Some("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        ),
        (vec![web_token], Some("AWS_ROLE_ARN")),
        (
            vec![full_uri, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
            None,
        ),
        (
            vec![full_uri, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
            None,
        ),
        (vec![full_uri, web_token, "AWS_ROLE_ARN"], None),
        (
            vec![full_uri, "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            None,
        ),
        (vec![full_uri, "AWS_SKIP_SIGNATURE"], None),
        (vec![], None),
    ] {
        let variables = Vec::from_iter(names.iter().map(|name| (*name, "true")));
        let options = with_variables(&variables, StoreOptions::default());
        let error = ClientConfig::new(Provider::S3, "b", &options)
            .check(&options)
            .err();
        assert_eq!(error.is_some(), missing.is_some(), "{names:?}");
        if let Some((error, missing)) = error.zip(missing) {
            assert!(
                error.message().contains(&format!("needs {missing}")),
                "{error}"
            );
        }
    }
}

#[tokio::test]
async fn plain_container_token_fails_the_opening_of_a_store() {
    let mock = serve(Vec::new());
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", mock.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "hidden"),
        ("AWS_METADATA_ENDPOINT", mock.as_str()),
    ];
    let options = StoreOptions {
        access_key_id: None,
        secret_access_key: None,
        instance_metadata: false,
        ..keyed(&mock)
    };
    let error = open("s3://b", &with_variables(&variables, options)).await;
    let error = error.expect_err("the token is not read");
    assert!(
        error.message().contains("write the token to a file"),
        "{error}"
    );
    assert!(!error.chain().contains("hidden"), "{error}");
}
