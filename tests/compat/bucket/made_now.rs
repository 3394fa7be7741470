//! Buckets that this version writes, at the newest format level and at older ones, against the golden responses.

use elacsym::format::frame::NEWEST_LEVEL;

use super::world::Folder;
use super::{Golden, VERSIONS, block, of_documents};
use crate::objects::{KINDS, kind_of};

/// The golden responses of a version, but with the size of the backup's files in `made`, since compressors change between releases.
fn responses_for(made: &Golden, version: &str) -> Golden {
    let objects = made.objects.iter();
    let files = objects.filter(|(key, _)| key.starts_with("backups/trunk!/files/"));
    let n_bytes: usize = files.map(|(_, bytes)| bytes.len()).sum();
    let mut golden = Golden::read(version);
    let mut questions = golden.asked.iter_mut();
    let listing = questions.find(|asked| asked["path"] == "/v1/namespaces/trunk/backups");
    listing.expect("a list of backups")["answer"]["backups"][0]["bytes"] = n_bytes.into();
    golden
}

#[test]
fn new_bucket_is_reproducible_and_answers_like_the_newest_golden() {
    let (first, second) = block(async {
        (
            Golden::make(NEWEST_LEVEL).await,
            Golden::make(NEWEST_LEVEL).await,
        )
    });
    let differing = first
        .objects
        .iter()
        .filter(|(key, bytes)| second.objects.get(*key) != Some(bytes));
    let differing: Vec<&String> = differing.map(|(key, _)| key).collect();
    assert!(differing.is_empty(), "not the same twice: {differing:?}");
    assert_eq!(first.objects.len(), second.objects.len());
    let kinds: Vec<&str> = first.objects.keys().map(|key| kind_of(key)).collect();
    for (_, kind) in KINDS {
        assert!(kinds.contains(&kind), "no {kind}: {kinds:?}");
    }
    let newest = responses_for(&first, VERSIONS[VERSIONS.len() - 1]);
    let bucket = Folder::of(&first.objects);
    block(newest.answers_as_written(&bucket, "made now"));
}

#[test]
fn new_bucket_at_format_level_5_has_no_vector_index_and_matches_the_golden_responses() {
    let made = block(Golden::make(5));
    assert!(made.objects.keys().all(|key| kind_of(key) != "vix"));
    let bucket = Folder::of(&made.objects);
    block(responses_for(&made, "v7").answers_as_written(&bucket, "made now at level 5"));
}

#[test]
fn new_bucket_at_format_level_15_matches_the_golden_responses() {
    let made = block(Golden::make(15));
    let bucket = Folder::of(&made.objects);
    block(responses_for(&made, "v18").answers_as_written(&bucket, "made now at level 15"));
}

#[test]
fn new_bucket_at_format_level_14_matches_the_golden_responses() {
    let made = block(Golden::make(14));
    let bucket = Folder::of(&made.objects);
    block(responses_for(&made, "v16").answers_as_written(&bucket, "made now at level 14"));
}

/// Below level 11 the story builds no vector index, so the log of the namespace that had one is shorter.
fn assert_documents_match(level: u16, version: &str) {
    let made = block(Golden::make(level));
    assert!(made.objects.keys().all(|key| kind_of(key) != "vix"));
    for (step, mut expected, mut found) in
        block(responses_for(&made, version).ask(&Folder::of(&made.objects)))
    {
        if step.path.contains("/indexed/") {
            (expected.1, found.1) = (of_documents(expected.1), of_documents(found.1));
        }
        assert_eq!(found, expected, "level {level}: {step:?}");
    }
}

#[test]
fn new_bucket_at_format_level_10_matches_the_golden_responses() {
    assert_documents_match(10, "v12");
}

#[test]
fn new_bucket_at_format_level_9_matches_the_golden_responses() {
    assert_documents_match(9, "v11");
}

#[test]
fn new_bucket_at_format_level_6_matches_the_golden_responses() {
    assert_documents_match(6, "v8");
}
