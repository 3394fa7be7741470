//! Buckets that this version writes, against the golden responses.

use super::world::Folder;
use super::{Golden, VERSIONS, block};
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
    let (first, second) = block(async { (Golden::make().await, Golden::make().await) });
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
