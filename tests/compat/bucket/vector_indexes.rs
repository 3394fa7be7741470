//! The vector indexes of the golden buckets: searched as they are, replaced, and built anew.

use elacsym_engine::format::vector_index::identify;
use serde_json::{Value, json};

use super::world::{Folder, Server};
use super::{Golden, block, indexed, of_documents, partitioned, story, versions_from};
use crate::objects::kind_of;

/// An attribute of which no flushed row has a vector still gets a directory, which is shorter than this.
const DIRECTORY_BYTES_MIN: usize = 128;

#[test]
fn golden_bucket_is_searched_by_its_vector_index_through_a_row_map() {
    for version in versions_from("v13") {
        let bucket = Folder::of(&Golden::read(version).objects);
        block(async {
            let server = Server::on(&bucket, 70).await;
            let has_only_trees = versions_from("v19").any(|later| later == version);
            let query = indexed::nearest(10, 4);
            assert_eq!(
                server.probes_vector_index(&query).await,
                has_only_trees,
                "{version}"
            );
            let query = partitioned::nearest(10, 4);
            assert!(server.probes_vector_index(&query).await, "{version}");
            server.finish().await;
        });
    }
}

#[test]
fn golden_vector_index_with_a_directory_is_replaced_by_a_tree_and_answers_as_before() {
    // Later releases write only trees.
    for version in versions_from("v8").take_while(|version| *version != "v19") {
        let mut golden = Golden::read(version);
        let query = indexed::nearest(10, 4);
        golden
            .asked
            .retain(|asked| asked["path"] == query.path.as_str());
        let bucket = Folder::of(&golden.objects);
        let count_directories = || {
            let is_directory = |(key, bytes): &(String, Vec<u8>)| {
                kind_of(key) == "vix"
                    && bytes.len() >= DIRECTORY_BYTES_MIN
                    && identify(key, bytes).is_ok_and(|kind| kind == "directory")
            };
            bucket.objects().into_iter().filter(is_directory).count()
        };
        assert_eq!(count_directories(), 1, "{version}");
        block(async {
            let server = Server::on(&bucket, 75).await;
            assert!(!server.probes_vector_index(&query).await, "{version}");
            let build = story::step(
                "POST",
                "/v1/namespaces/indexed/compact?if_needed=true",
                Value::Null,
            );
            assert_eq!(server.send(&build).await.0, 200, "{version}");
            assert!(server.probes_vector_index(&query).await, "{version}");
            server.collect("indexed").await;
            server.finish().await;
            for (_, expected, found) in golden.ask(&bucket).await {
                assert_eq!(of_documents(found.1), of_documents(expected.1), "{version}");
            }
            assert_eq!(bucket.faults().await, Vec::<String>::new(), "{version}");
        });
        assert_eq!(count_directories(), 0, "{version}");
    }
}

#[test]
fn golden_bucket_has_a_root_that_lists_branches_from_format_level_16() {
    for version in versions_from("v18") {
        let objects = Golden::read(version).objects;
        let is_root_of_branches = |(key, bytes): (&String, &Vec<u8>)| {
            // The level is at this offset of the envelope.
            identify(key, bytes).is_ok_and(|kind| kind == "root") && bytes[10] == 16
        };
        assert_eq!(
            objects.iter().any(is_root_of_branches),
            version != "v18",
            "{version}"
        );
    }
}

#[test]
fn golden_bucket_gains_a_vector_index_and_answers_as_before() {
    let nearest = json!({"rank_by": ["vector", "ANN", story::place(12)], "limit": 5});
    let nearest = story::query(story::PLACES, nearest);
    for version in versions_from("v2") {
        let mut golden = Golden::read(version);
        golden
            .asked
            .retain(|asked| asked["path"] == nearest.path.as_str());
        assert!(!golden.asked.is_empty(), "{version}");
        let bucket = Folder::of(&golden.objects);
        block(async {
            let server =
                Server::with(&bucket, 80, |options| options.vector_index.min_rows = 100).await;
            assert!(!server.probes_vector_index(&nearest).await, "{version}");
            let (status, answer) = server.send(&story::compact(story::PLACES)).await;
            assert_eq!(status, 200, "{version}: {answer}");
            assert!(server.probes_vector_index(&nearest).await, "{version}");
            server.finish().await;
            for (_, expected, found) in golden.ask(&bucket).await {
                assert_eq!(
                    (found.0, of_documents(found.1)),
                    (expected.0, of_documents(expected.1)),
                    "{version}"
                );
            }
            assert_eq!(bucket.faults().await, Vec::<String>::new(), "{version}");
        });
    }
}
