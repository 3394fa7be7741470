//! The facts that a bucket takes from a store's responses, and the text that it withholds.

use http::{HeaderMap, HeaderValue};

use super::super::cloud::transport::names_version;
use super::super::{CreateOutcome, StoreOptions, open};
use super::opening::{failing_s3, keyed, serve};
use super::text;

#[tokio::test]
async fn version_in_the_response_to_any_read_write_or_deletion_is_noticed() {
    for (header, is_versioned) in [
        ("x-amz-version-id: 3HL4kq\r\n", true),
        ("x-ms-version-id: 2026-01-01T00:00:00.0000000Z\r\n", true),
        ("x-amz-version-id: null\r\n", false),
        ("", false),
    ] {
        let headers =
            format!("{header}ETag: \"x\"\r\nLast-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n");
        for operation in ["create", "put", "get", "get of a deleted object", "delete"] {
            let bucket = if operation == "get of a deleted object" {
                failing_s3(404, &headers, "<Code>NoSuchKey</Code>").await
            } else {
                failing_s3(200, &headers, "").await
            };
            assert!(!bucket.keeps_versions());
            let outcome = match operation {
                "create" => bucket.create("k", text("BODY")).await.map(drop),
                "put" => bucket.put("k", text("BODY")).await,
                "delete" => bucket.delete("k").await,
                _ => bucket.get("k").await.map(drop),
            };
            outcome.expect(operation);
            assert_eq!(
                bucket.keeps_versions(),
                is_versioned,
                "{operation} {header}"
            );
        }
    }
}

#[test]
fn version_from_r2_does_not_count_as_versioning() {
    let mut headers = HeaderMap::new();
    headers.insert("x-amz-version-id", HeaderValue::from_static("7e6b"));
    assert!(names_version("s3.eu-central-1.amazonaws.com", &headers));
    assert!(!names_version("account.r2.cloudflarestorage.com", &headers));
}

#[tokio::test]
async fn error_has_the_status_and_the_code_but_neither_the_page_nor_the_endpoint() {
    let long_code = format!("<Code>{}</Code>", "secret".repeat(20));
    for (status, headers, page, ending) in [
        (
            403,
            "",
            "<Error><Code>AccessDenied</Code><Message>User: role/secret is not authorized</Message></Error>",
            "403 Forbidden: AccessDenied",
        ),
        (
            400,
            "",
            "<Error><Code>ExpiredToken</Code><Token-0>secret</Token-0></Error>",
            "400 Bad Request: ExpiredToken",
        ),
        (
            403,
            "x-ms-error-code: AuthenticationFailed\r\n",
            "sig=secret",
            "403 Forbidden: AuthenticationFailed",
        ),
        (
            400,
            "",
            "<Code>AuthorizationHeaderMalformed</Code>secret",
            "(check the region in the settings)",
        ),
        (
            403,
            "",
            "<Code>AccessDenied</Code>role/secret lacks kms:Decrypt",
            "403 AccessDenied",
        ),
        (
            502,
            "",
            "<html>upstream secret.internal is down</html>",
            "502 Bad Gateway",
        ),
        (
            500,
            "",
            "<Code>the secret is wrong</Code>",
            "500 Internal Server Error",
        ),
        (500, "", long_code.as_str(), "500 Internal Server Error"),
    ] {
        let bucket = failing_s3(status, headers, page).await;
        let create_error = match bucket.create("k", text("BODY")).await {
            Ok(CreateOutcome::Unknown(error)) => Some(error),
            outcome => outcome.err(),
        };
        for error in [
            create_error,
            bucket.put("k", text("BODY")).await.err(),
            bucket.get("k").await.err(),
            bucket.list("k", None, None).await.err(),
            bucket.delete("k").await.err(),
        ] {
            let error = error.expect("a failure");
            assert!(error.to_string().ends_with(ending), "{error}");
            let whole = format!("{error:?}");
            assert!(
                !whole.contains("secret") && !whole.contains("127.0.0.1"),
                "{whole}"
            );
        }
    }
}

#[tokio::test]
async fn failure_of_a_credential_service_is_reported_without_its_page() {
    let token_file = tempfile::NamedTempFile::new().expect("a file");
    for (status, page, cause) in [
        (
            403,
            "<Error><Code>AccessDenied</Code><Message>role/hidden</Message></Error>",
            "403 Forbidden: AccessDenied",
        ),
        (
            400,
            r#"{"error": "invalid_grant", "error_description": "hidden"}"#,
            "400 Bad Request: invalid_grant",
        ),
        (200, r#""hidden""#, "invalid type"),
    ] {
        let reply = format!(
            "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{page}",
            page.len()
        );
        let service = serve(vec![reply.leak()]);
        let variables = [
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", service.as_str()),
            (
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
                token_file.path().to_str().expect("text"),
            ),
        ];
        let options = StoreOptions {
            access_key_id: None,
            secret_access_key: None,
            environment: variables.into_iter().collect(),
            ..keyed(&service)
        };
        let error = open("s3://bucket", &options)
            .await
            .expect_err("no credentials");
        assert!(error.message().contains(cause), "{error}");
        assert!(!error.chain().contains("hidden"), "{error}");
    }
}
