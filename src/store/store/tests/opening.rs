use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use super::super::cloud::transport::parse_date;
use super::super::{Bucket, CreateOutcome, GetOutcome, StoreError, StoreKind, StoreOptions, open};
use super::{body, create, text};
use crate::error::ErrorKind;
use crate::types::Timestamp;

#[tokio::test]
async fn local_path_and_its_file_url_open_the_same_bucket() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("new dir");
    let path = path.to_str().expect("text");
    let options = StoreOptions::default();
    let plain = open(path, &options).await.expect("it opens");
    create(plain.as_ref(), "k", "x").await;
    let url = format!("file://{}", path.replace(' ', "%20"));
    let by_url = open(&url, &options).await.expect("it opens");
    assert_eq!(by_url.kind(), StoreKind::Local);
    assert_eq!(body(by_url.as_ref(), "k").await, Some(text("x")));
}

#[tokio::test]
async fn opening_the_memory_url_twice_gives_independent_buckets() {
    let options = StoreOptions::default();
    let one = open("memory://", &options).await.expect("it opens");
    let two = open("memory://", &options).await.expect("it opens");
    create(one.as_ref(), "k", "x").await;
    assert_eq!(body(two.as_ref(), "k").await, None);
}

#[tokio::test]
async fn invalid_store_url_is_refused_with_the_cause() {
    let cases = [
        ("ftp://host/dir", "`ftp`"),
        ("file://relative/dir", "`file://./dir`"),
        ("", "empty store url"),
        ("s3://", "bucket"),
        ("s3://key:hidden@bucket/p", "bucket"),
        ("s3://bucket/../p", "prefix"),
        ("s3://logs--use1-az4--x-s3", "S3 Express"),
        ("gs://bucket/a b", "prefix"),
    ];
    for (url, fragment) in cases {
        let error = open(url, &keyed("http://127.0.0.1:1")).await;
        let error = error.expect_err("a bad url is refused");
        assert_eq!(error.kind(), ErrorKind::InvalidRequest, "{url}");
        assert!(error.message().contains(fragment), "{url}: {error}");
        assert!(!error.chain().contains("hidden"), "{url}: {error}");
    }
}

#[test]
fn debug_output_of_store_options_hides_secrets() {
    let options = StoreOptions {
        access_key_id: Some("my-id".to_owned()),
        secret_access_key: Some("my-secret".to_owned()),
        ..StoreOptions::default()
    };
    let shown = format!("{options:?}");
    assert!(
        !shown.contains("my-id") && !shown.contains("my-secret"),
        "{shown}"
    );
}

#[test]
fn valid_http_date_is_parsed_and_an_invalid_one_gives_none() {
    let date = parse_date("Sun, 06 Nov 1994 08:49:37 GMT");
    assert_eq!(date, Some(Timestamp(784_111_777_000)));
    assert_eq!(parse_date("yesterday"), None);
}

/// Whether a request is complete and has no body.
fn is_bare(request: &[u8]) -> bool {
    !request.starts_with(b"PUT ") && request.ends_with(b"\r\n\r\n")
}

/// Sends each connection the next reply and closes it; an empty reply closes without responding.
pub(super) fn serve(replies: Vec<&'static str>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    std::thread::spawn(move || {
        for reply in replies {
            let Ok((mut stream, _)) = listener.accept() else {
                return;
            };
            let mut request = Vec::new();
            let mut chunk = [0; 4_096];
            // Read up to the test's body, or to the end of the headers if there is none.
            while !request.ends_with(b"BODY") && !is_bare(&request) {
                match stream.read(&mut chunk) {
                    Ok(n) if n > 0 => request.extend_from_slice(&chunk[..n]),
                    _ => return,
                }
            }
            let _ = stream.write_all(reply.as_bytes());
        }
    });
    format!("http://{address}")
}

pub(super) fn keyed(endpoint: &str) -> StoreOptions {
    StoreOptions {
        endpoint: Some(endpoint.to_owned()),
        region: Some("us-east-1".to_owned()),
        access_key_id: Some("test".to_owned()),
        secret_access_key: Some("test".to_owned()),
        allow_http: true,
        ..StoreOptions::default()
    }
}

async fn s3(endpoint: String) -> Arc<dyn Bucket> {
    let bucket = open("s3://bucket/prefix", &keyed(&endpoint)).await;
    bucket.expect("it opens")
}

#[tokio::test]
async fn get_error_reports_a_refused_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    drop(listener);
    let bucket = s3(format!("http://{address}")).await;
    let error = bucket.get("k").await.expect_err("nobody listens");
    assert!(error.to_string().contains("refused ("), "{error}");
}

#[tokio::test]
async fn http_create_maps_responses_to_created_exists_refused_or_unknown() {
    let head =
        "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let cases = [
        ("HTTP/1.1 200 OK\r\nETag: \"x\"\r\n", "created"),
        ("HTTP/1.1 412 Precondition Failed\r\n", "exists"),
        ("HTTP/1.1 409 Conflict\r\n", "exists"),
        ("HTTP/1.1 403 Forbidden\r\n", "refused"),
        ("HTTP/1.1 400 Bad Request\r\n", "refused"),
        ("HTTP/1.1 429 Too Many Requests\r\n", "unknown"),
        ("HTTP/1.1 501 Not Implemented\r\n", "refused"),
        ("HTTP/1.1 500 Internal Server Error\r\n", "unknown"),
        ("HTTP/1.1 503 Service Unavailable\r\n", "unknown"),
        ("HTTP/1.1 408 Request Timeout\r\n", "unknown"),
        // The write happened, but the response is malformed.
        ("HTTP/1.1 200 OK\r\n", "unknown"),
        ("", "unknown"),
    ];
    for (status, expected) in cases {
        let reply = match status {
            "" => "",
            status => format!("{status}{head}").leak(),
        };
        // A retry would get this second response.
        let again = format!("HTTP/1.1 200 OK\r\nETag: \"x\"\r\n{head}").leak();
        let bucket = s3(serve(vec![reply, again])).await;
        let told = match bucket.create("k", text("BODY")).await {
            Ok(CreateOutcome::Created { store_date }) => {
                assert_eq!(store_date, Some(Timestamp(784_111_777_000)));
                "created"
            }
            Ok(CreateOutcome::Exists) => "exists",
            Ok(CreateOutcome::Unknown(_)) => "unknown",
            Err(StoreError::Determinate { .. }) => "refused",
            Err(error) => panic!("{error}"),
        };
        assert_eq!(told, expected, "{status:?}");
    }
}

#[tokio::test]
async fn create_fails_definitely_if_the_connection_is_refused() {
    let unused = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = unused.local_addr().expect("it is bound");
    drop(unused);
    let bucket = s3(format!("http://{address}")).await;
    let outcome = bucket.create("k", text("BODY")).await;
    assert!(
        matches!(outcome, Err(StoreError::Determinate { .. })),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn put_over_http_is_repeated_after_a_503() {
    let bad = "HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let good = "HTTP/1.1 200 OK\r\nETag: \"x\"\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let bucket = s3(serve(vec![bad, good])).await;
    bucket.put("k", text("BODY")).await.expect("the second try");
}

#[tokio::test]
async fn http_get_of_a_missing_object_returns_the_store_date() {
    let dated_head =
        "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let plain = "Connection: close\r\nContent-Length: 0\r\n\r\n";
    let slow = "HTTP/1.1 503 Slow Down\r\nDate: Sun, 06 Nov 1994 07:00:00 GMT\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let date = Some(Timestamp(784_111_777_000));
    for (head, expected) in [(dated_head, date), (plain, None)] {
        let missing: &str =
            format!("HTTP/1.1 404 Not Found\r\nx-ms-error-code: BlobNotFound\r\n{head}").leak();
        // After a retry, the last response counts.
        let bucket = s3(serve(vec![missing, slow, missing])).await;
        for outcome in [bucket.get("k").await, bucket.get_range("k", 0..4).await] {
            match outcome.expect("it answers") {
                GetOutcome::Missing { store_date } => assert_eq!(store_date, expected),
                GetOutcome::Found(found) => panic!("expected nothing, found {found:?}"),
            }
        }
    }
}

/// A bucket without retries whose server returns the same error to five requests.
pub(super) async fn failing_s3(status: u16, headers: &str, page: &str) -> Arc<dyn Bucket> {
    let reply = format!(
        "HTTP/1.1 {status} X\r\n{headers}Connection: close\r\nContent-Length: {}\r\n\r\n{page}",
        page.len()
    );
    let options = StoreOptions {
        retries_max: 0,
        ..keyed(&serve(vec![&*reply.leak(); 5]))
    };
    open("s3://bucket", &options).await.expect("it opens")
}

#[tokio::test]
async fn s3_error_code_distinguishes_missing_permanent_and_transient_failures() {
    for (status, page, is_transient) in [
        (404, "<Error><Code>NoSuchKey</Code></Error>", None),
        (404, "<Error><Code>NoSuchBucket</Code></Error>", Some(false)),
        (404, "default backend - 404", Some(true)),
        (
            404,
            "<html>/bucket/NoSuchKey was not found</html>",
            Some(true),
        ),
        (404, "", Some(true)),
        (
            400,
            "<Error><Code>RequestTimeout</Code></Error>",
            Some(true),
        ),
        (
            400,
            "<Error><Code>InvalidArgument</Code></Error>",
            Some(false),
        ),
    ] {
        let bucket = failing_s3(status, "", page).await;
        for error in [
            bucket.get("k").await.err(),
            bucket.get_range("k", 0..4).await.err(),
            bucket.get_range("k", 0..0).await.err(),
            bucket.delete("k").await.err(),
        ] {
            assert_eq!(
                error.as_ref().map(StoreError::is_transient),
                is_transient,
                "{page}: {error:?}"
            );
        }
        let is_unknown = matches!(
            bucket.create("k", text("BODY")).await,
            Ok(CreateOutcome::Unknown(_))
        );
        assert_eq!(is_unknown, is_transient != Some(false), "{page}");
    }
}

#[tokio::test]
async fn retry_after_is_read_as_seconds_or_as_a_date() {
    for (status, headers, expected) in [
        (503, "Retry-After: 3\r\n", Some(3_000)),
        (
            503,
            "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nRetry-After: Sun, 06 Nov 1994 08:49:39 GMT\r\n",
            Some(2_000),
        ),
        (503, "Retry-After: soon\r\n", None),
        (429, "", Some(1_000)),
    ] {
        let error = failing_s3(status, headers, "")
            .await
            .delete("k")
            .await
            .expect_err("throttled");
        assert_eq!(error.retry_after_ms(), expected, "{headers}");
    }
}

#[tokio::test]
async fn range_at_the_end_of_an_object_is_empty_on_both_416_and_206() {
    for (status, headers) in [(416, ""), (206, "Content-Range: bytes 10-9/10\r\n")] {
        let outcome = failing_s3(status, headers, "")
            .await
            .get_range("k", 10..12)
            .await;
        assert_eq!(
            outcome.expect("an answer").into_bytes(),
            Some(text("")),
            "{status}"
        );
    }
}

#[tokio::test]
async fn azure_listing_returns_exactly_the_keys_with_the_prefix() {
    let blobs = ["a/j", "a/k", "a/kk"].map(|name| format!(
        "<Blob><Name>{name}</Name><Properties><Last-Modified>Sun, 06 Nov 1994 08:49:37 GMT</Last-Modified>\
         <Content-Length>1</Content-Length><Content-Type>text/plain</Content-Type></Properties></Blob>"
    ));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a client");
        let head: Vec<String> = BufReader::new(&stream)
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty())
            .collect();
        let prefix = head[0]
            .split([' ', '?', '&'])
            .find_map(|pair| pair.strip_prefix("prefix="));
        let (prefix, blobs) = (
            prefix.expect("a prefix").replace("%2F", "/"),
            blobs.concat(),
        );
        write!(
            stream,
            "HTTP/1.1 200 OK\r\n\r\n<EnumerationResults><Prefix>{prefix}</Prefix><Blobs>{blobs}</Blobs></EnumerationResults>"
        )
    });
    let bucket = open("az://container", &keyed(&endpoint))
        .await
        .expect("it opens");
    let listed = bucket.list("a/k", None, None).await.expect("a listing");
    assert_eq!(
        listed.iter().map(|row| &*row.key).collect::<Vec<_>>(),
        ["a/k", "a/kk"]
    );
}
