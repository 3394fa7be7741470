//! The golden buckets once their segments and vector indexes are rewritten in the current layout.

use serde_json::Value;

use super::world::{Folder, Server};
use super::{Golden, VERSIONS, block, of_documents, story, versions_from};

/// Rewrites all that is outdated in every namespace, and returns whether a segment was.
async fn rewrite_all(bucket: &Folder) -> bool {
    let server = Server::on(bucket, 140).await;
    let listing = server.engine.list("", None, 1_000).await.expect("names");
    let mut has_rewritten = false;
    for name in listing.names {
        let compact = async |parameter: &str| {
            let path = format!("/v1/namespaces/{name}/compact?{parameter}");
            let (status, answer) = server.send(&story::step("POST", path, Value::Null)).await;
            assert_eq!(status, 200, "{name}: {answer}");
            answer["triggered"] == true
        };
        while compact("rewrite=10").await {
            has_rewritten = true;
        }
        compact("if_needed=true").await;
    }
    server.finish().await;
    has_rewritten
}

#[test]
fn golden_bucket_of_each_version_returns_its_recorded_responses_after_a_rewrite() {
    for version in VERSIONS {
        let golden = Golden::read(version);
        let bucket = Folder::of(&golden.objects);
        let has_current_segments = versions_from("v12").any(|later| later == version);
        block(async {
            assert_eq!(
                rewrite_all(&bucket).await,
                !has_current_segments,
                "{version}"
            );
            for (step, expected, found) in golden.ask(&bucket).await {
                assert_eq!(
                    (found.0, of_documents(found.1)),
                    (expected.0, of_documents(expected.1)),
                    "{version}: {step:?}"
                );
            }
            assert_eq!(bucket.faults().await, Vec::<String>::new(), "{version}");
        });
    }
}
