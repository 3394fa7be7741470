//! The facts that a bucket takes from a store's responses, and the text that it withholds.

use http::{HeaderMap, HeaderValue};

use super::super::cloud::transport::names_version;
use super::opening::failing_s3;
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
