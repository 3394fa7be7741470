//! A receipt names whatever the search has not shown to be clean.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use elacsym_engine::store::{Bucket, open};
use serde_json::{Value, json};

use super::{ALL_OPTIONS, Story, assert_receipt, holders, of_ann, of_first_id};
use crate::rig::Rig;
use crate::s3_mock::S3Mock;
use crate::stall::Stall;

/// Gives `s` a snapshot and a backup from before its document became that of `ann`.
async fn with_earlier_version(story: Story) -> Story {
    story.put("s", 1, "guest").await;
    story.snapshot("s").await;
    story.back_up("s").await;
    story.put("s", 1, "ann").await;
    story
}

#[tokio::test]
async fn repetition_names_the_holders_that_only_an_id_has_led_to() {
    let both = ["backup s/bak", "snapshot s/snap"];
    let story = with_earlier_version(Story::new()).await;
    assert_receipt(&story.erase("s", of_ann(ALL_OPTIONS)).await, &both, &[]);
    assert_receipt(&story.erase("s", of_ann(ALL_OPTIONS)).await, &[], &[]);
    assert_eq!(story.0.keys("/suspect.").await, Vec::<String>::new());

    let story = with_earlier_version(Story::new()).await;
    assert_receipt(&story.erase("s", of_ann(&[])).await, &[], &both);
    let unverified = ["backup s/bak?", "snapshot s/snap?"];
    let repetition = story.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&repetition, &[], &unverified);
    assert_receipt(
        &story.erase("s", of_first_id(ALL_OPTIONS)).await,
        &both,
        &[],
    );
    story.snapshot("s").await;
    assert_receipt(&story.erase("s", of_ann(ALL_OPTIONS)).await, &[], &[]);
}

#[tokio::test]
async fn repetition_after_a_kill_at_any_commit_drops_or_names_an_earlier_version() {
    let mut n_named = 0;
    for n_points in 0..8 {
        let story = with_earlier_version(Story::new()).await;
        let (victim, stall) = Stall::server(Arc::clone(&story.0.store) as _, 0);
        stall.n_points.store(n_points, Ordering::SeqCst);
        tokio::select! {
            () = stall.reached.notified() => {}
            answer = victim.call("POST", "/v1/namespaces/s/erase", of_ann(ALL_OPTIONS)) => panic!("{answer:?}"),
        }
        story.0.clock.advance_ms(3_600_000);
        let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
        let n_remaining = holders(&receipt["remaining"]).len();
        assert_eq!(story.kept("s").await.len(), n_remaining, "{receipt}");
        n_named += n_remaining;
        if n_named >= 4 {
            return;
        }
    }
    panic!("no kill came after the deletion");
}

#[tokio::test]
async fn relative_whose_version_escapes_the_filter_is_named_until_an_erasure_by_id() {
    for (changed, erased_in) in [("b", "s"), ("s", "b"), ("b", "b"), ("leaf", "s")] {
        for first_options in [ALL_OPTIONS, &["erase_branches"]] {
            let story = Story::new();
            story.put("s", 1, "ann").await;
            story.branch("b", "s").await;
            story.branch("leaf", "b").await;
            story.put(changed, 1, "Ann").await;
            story.erase(erased_in, of_ann(first_options)).await;
            let receipt = story.erase(erased_in, of_ann(ALL_OPTIONS)).await;
            let expected = format!("branch {changed}?");
            assert_eq!(holders(&receipt["remaining"]), [expected], "{receipt}");
            story.erase(changed, of_first_id(&[])).await;
            assert_receipt(&story.erase("s", of_ann(ALL_OPTIONS)).await, &[], &[]);
        }
    }
}

#[tokio::test]
async fn version_that_escapes_the_filter_is_named_after_its_namespace_is_undeleted() {
    let story = Story::new();
    story.put("s", 1, "ann").await;
    story.branch("b", "s").await;
    story.put("b", 1, "Ann").await;
    story.delete("b").await;
    let receipt = story.erase("s", of_ann(&[])).await;
    assert_receipt(&receipt, &[], &["deleted_namespace b"]);
    story.post("b", "undelete", Value::Null).await;
    let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &["snapshot b/merge-base"], &["branch b?"]);
}

#[tokio::test]
async fn version_that_escapes_the_filter_is_named_in_the_heirs_of_its_removed_namespace() {
    for heir in ["leaf", "b"] {
        let story = Story::new();
        story.put("s", 1, "ann").await;
        story.branch("b", "s").await;
        story.put("b", 1, "Ann").await;
        story.erase("s", of_ann(ALL_OPTIONS)).await;
        if heir == "leaf" {
            story.branch("leaf", "b").await;
            story.purge("b").await;
        } else {
            story.back_up("b").await;
            story.purge("b").await;
            story.restore("b").await;
            let backup = "/v1/namespaces/b/backups/bak";
            story.0.ok("DELETE", backup, Value::Null).await;
        }
        let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
        let remaining = holders(&receipt["remaining"]);
        assert!(remaining.contains(&format!("branch {heir}?")), "{receipt}");
        story.erase(heir, of_first_id(ALL_OPTIONS)).await;
        assert_receipt(&story.erase("s", of_ann(ALL_OPTIONS)).await, &[], &[]);
    }
}

#[tokio::test]
async fn erasure_by_id_passes_a_suspicion_on_to_the_holders_that_it_leaves() {
    let story = Story::new();
    story.put("s", 1, "ann").await;
    story.branch("b", "s").await;
    story.put("b", 1, "Ann").await;
    story.erase("s", of_ann(ALL_OPTIONS)).await;
    story.branch("leaf", "b").await;
    story.back_up("b").await;
    story.erase("b", of_first_id(&[])).await;
    let remaining = ["backup b/bak?", "branch leaf?", "snapshot leaf/merge-base?"];
    assert_receipt(
        &story.erase("s", of_ann(ALL_OPTIONS)).await,
        &[],
        &remaining,
    );
}

#[tokio::test]
async fn no_file_stays_that_a_deleted_namesake_has_borrowed_from_a_purged_source() {
    let story = Story::new();
    story.put("source", 1, "ann").await;
    story.branch("s", "source").await;
    story.purge("source").await;
    story.delete("s").await;
    let borrowed = story.0.keys(".parquet").await;
    story.put("s", 1, "ann").await;
    let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &["deleted_namespace s"], &[]);
    assert!(story.0.keys(&borrowed[0]).await.is_empty());
}

#[tokio::test]
async fn backup_from_another_bucket_is_dropped_only_where_it_was_restored() {
    let folder = tempfile::tempdir().expect("a folder");
    let url = folder.path().display().to_string();
    let new_bucket = || {
        Story(Rig::with(|options| {
            options.remote.allowed_urls = vec![url.clone()]
        }))
    };
    let mut request = of_ann(ALL_OPTIONS);
    request["destination_url"] = json!(url);
    let lost = new_bucket();
    lost.put("s", 1, "ann").await;
    let backup = json!({"name": "bak", "destination_url": url});
    lost.post("s", "backups", backup).await;

    let recovered = Story(new_bucket().0.another());
    let restore = json!({"destination_url": url});
    recovered.post("s", "backups/bak/restore", restore).await;
    let receipt = recovered.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &[], &["backup s/bak"]);

    // Other random numbers, and so other incarnations.
    let unrelated = Story(new_bucket().0.another().another());
    unrelated.put("s", 1, "ann").await;
    let receipt = unrelated.erase("s", request.clone()).await;
    assert_receipt(&receipt, &[], &["backup s/bak"]);
    assert_receipt(&recovered.erase("s", request).await, &["backup s/bak"], &[]);
}

#[cfg(unix)]
#[tokio::test]
async fn temporary_files_of_dead_writers_go_and_those_of_live_ones_stay() {
    let folder = tempfile::tempdir().expect("a folder");
    let url = folder.path().display().to_string();
    let bucket = open(&url, &Default::default()).await.expect("it opens");
    let story = Story(Rig::on(bucket, |_| {}));
    story.put("s", 1, "ann").await;
    story.branch("b", "s").await;
    story.back_up("s").await;
    story.delete("b").await;
    let mut places = story.0.keys("/genesis").await;
    for part in ["/wal/", "/files/", "/~hint"] {
        places.extend(story.0.keys(part).await.pop());
    }
    let beside = |key: &String, name| folder.path().join(key).with_file_name(name);
    for key in &places {
        std::fs::write(beside(key, "~tmp-dead"), "ann").expect("a file");
    }
    let running = beside(&places[0], "~tmp-live");
    std::fs::write(&running, "bob").expect("a file");
    let writer = std::fs::File::open(&running).expect("a file");
    writer.try_lock().expect("a lock");
    let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &["backup s/bak", "deleted_namespace b"], &[]);
    for key in &places {
        assert!(!beside(key, "~tmp-dead").exists(), "{key}");
    }
    assert!(running.exists());
}

#[tokio::test]
async fn restore_under_its_own_name_stays_in_the_lineage() {
    for (restored, other) in [("b", "s"), ("s", "b")] {
        for erased_in in ["s", "b"] {
            for is_in_place in [false, true] {
                let story = Story::new();
                story.put("s", 1, "ann").await;
                story.branch("b", "s").await;
                story.back_up(restored).await;
                story.purge(restored).await;
                if is_in_place {
                    story.put(restored, 7, "eve").await;
                }
                story.restore(restored).await;
                let receipt = story.erase(erased_in, of_ann(ALL_OPTIONS)).await;
                assert_eq!(receipt["rows_erased"], 2, "{receipt}");
                assert_eq!(receipt["remaining"], json!([]));
                for name in [restored, other] {
                    assert!(story.users(name).await.is_empty());
                    assert!(story.kept(name).await.is_empty());
                }
            }
        }
    }
}

#[tokio::test]
async fn restore_without_a_record_of_its_origin_is_named_and_not_changed() {
    for (erased_in, named) in [("s", "b"), ("b", "s")] {
        let story = Story::new();
        story.put("s", 1, "ann").await;
        story.branch("b", "s").await;
        story.back_up("b").await;
        story.purge("b").await;
        story.restore("b").await;
        // As a release that wrote no such marker has left the bucket.
        let markers = story.0.keys("/restored.").await;
        story.0.store.delete(&markers[0]).await.expect("a deletion");
        let receipt = story.erase(erased_in, of_ann(ALL_OPTIONS)).await;
        let remaining = format!("branch {named}?");
        assert_receipt(&receipt, &["backup b/bak"], &[&remaining]);
        assert_eq!(story.users(named).await, ["ann"]);
    }
}

#[tokio::test(start_paused = true)]
async fn erasure_by_an_alias_reaches_the_namespace_that_had_its_name() {
    let story = Story::new();
    story.put("books", 1, "ann").await;
    story.back_up("books").await;
    let copy = json!({"copy_from_namespace": "books"});
    story.0.write_to("books-1", copy).await;
    story.delete("books").await;
    let alias = json!({"namespace": "books-1"});
    story.0.ok("PUT", "/v1/aliases/books", alias).await;
    let earlier = ["backup books/bak", "deleted_namespace books"];
    assert_receipt(&story.erase("books", of_ann(&[])).await, &[], &earlier);
    let receipt = story.erase("books", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &earlier, &[]);
    story.0.ok("DELETE", "/v1/aliases/books", Value::Null).await;
    for (path, status) in [("undelete", 410), ("backups/bak/restore", 404)] {
        assert_eq!(story.status_of("books", path, json!({})).await, status);
    }
}

#[tokio::test(start_paused = true)]
async fn erasure_by_an_alias_lists_its_earlier_namespaces_and_changes_none() {
    let story = Story::new();
    for name in ["purged", "deleted", "kept", "current", "unrelated"] {
        story.put(name, 1, "ann").await;
    }
    for name in ["purged", "deleted", "kept", "current"] {
        let alias = json!({"namespace": name});
        story.0.ok("PUT", "/v1/aliases/books", alias).await;
    }
    let other_alias = json!({"namespace": "unrelated"});
    story.0.ok("PUT", "/v1/aliases/other", other_alias).await;
    story.back_up("purged").await;
    story.purge("purged").await;
    story.delete("deleted").await;
    story.snapshot("kept").await;
    let earlier = [
        "backup purged/bak?",
        "branch kept?",
        "deleted_namespace deleted?",
        "snapshot kept/snap?",
    ];
    for request in [of_ann(ALL_OPTIONS), of_first_id(ALL_OPTIONS)] {
        assert_receipt(&story.erase("books", request).await, &[], &earlier);
    }
    assert_eq!(story.users("kept").await, ["ann"]);

    story.post("deleted", "undelete", json!({})).await;
    for name in ["deleted", "kept"] {
        story.purge(name).await;
    }
    let backup = "/v1/namespaces/purged/backups/bak";
    story.0.ok("DELETE", backup, Value::Null).await;
    assert_receipt(&story.erase("books", of_ann(&[])).await, &[], &[]);
}

#[tokio::test]
async fn every_bucket_with_backups_is_searched_and_only_that_of_the_request_is_changed() {
    let folder = tempfile::tempdir().expect("a folder");
    let url = |name: &str| format!("{}/{name}", folder.path().display());
    let at = |name: &str| {
        let mut request = of_ann(ALL_OPTIONS);
        request["destination_url"] = json!(url(name));
        request
    };
    let mut story = Story(Rig::with(|options| {
        options.remote.allowed_urls = vec![folder.path().display().to_string()];
    }));
    story.put("s", 1, "ann").await;
    story.post("s", "backups", json!({"name": "own"})).await;
    // The default changes twice.
    for name in ["old", "new"] {
        story = Story((story.0).another_with(|options| options.backup.url = Some(url(name))));
        story.post("s", "backups", json!({"name": name})).await;
    }
    story.branch("b", "s").await;
    let far = json!({"name": "far", "destination_url": url("vault")});
    story.post("b", "backups", far).await;
    story.purge("b").await;
    let receipt = story.erase("s", at("old")).await;
    let remaining = ["backup b/far", "backup s/new", "backup s/own"];
    assert_receipt(&receipt, &["backup s/old"], &remaining);
    assert!(receipt.to_string().contains(&url("vault")), "{receipt}");

    std::fs::rename(url("vault"), url("unmounted")).expect("a folder");
    let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &["backup s/new"], &["backup b?", "backup s/own"]);
    std::fs::rename(url("unmounted"), url("vault")).expect("a folder");
    let receipt = story.erase("s", at("vault")).await;
    assert_receipt(&receipt, &["backup b/far"], &["backup s/own"]);

    // A bucket whose backups were deleted may go.
    for name in ["old", "new", "vault"] {
        std::fs::remove_dir_all(url(name)).expect("a folder");
    }
    let story = Story((story.0).another_with(|options| options.backup.url = None));
    let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &["backup s/own"], &[]);
}

#[tokio::test]
async fn holder_with_a_dropped_attribute_of_the_filter_is_unverified() {
    for (dropped, remaining) in [("user", &["snapshot s/snap?"][..]), ("note", &[])] {
        let story = Story::new();
        let user = if dropped == "user" { "ann" } else { "eve" };
        let rows = json!([{"id": 1, "user": user, "note": "x"}, {"id": 2, "user": "bob"}]);
        story.0.write_to("s", json!({"upsert_rows": rows})).await;
        story.post("s", "flush", Value::Null).await;
        story.0.write_to("s", json!({"deletes": [1]})).await;
        let drop = json!({dropped: {"drop": true}});
        story.post("s", "schema", drop).await;
        story.put("s", 3, "carl").await;
        story.snapshot("s").await;
        assert_receipt(&story.erase("s", of_ann(ALL_OPTIONS)).await, &[], remaining);
    }
}

#[tokio::test]
async fn damaged_snapshot_and_backup_are_unverified_and_do_not_stop_the_erasure() {
    let story = Story::new();
    story.put("s", 1, "ann").await;
    story.snapshot("s").await;
    story.back_up("s").await;
    let files = story.0.keys(".parquet").await;
    story.erase("s", of_ann(&[])).await;
    for key in files {
        story.0.store.delete(&key).await.expect("a deletion");
    }
    let index_files = story.0.keys(".idx").await;
    for key in index_files {
        story.0.store.delete(&key).await.expect("a deletion");
    }
    let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &[], &["backup s/bak?", "snapshot s/snap?"]);
}

#[tokio::test]
async fn receipt_is_never_clean_while_a_bucket_has_versioning() {
    for versioned in [None, Some("data"), Some("vault")] {
        let mock = S3Mock::start().await;
        mock.store.lock().versioned_buckets.extend(versioned);
        let bucket = open("s3://data", &mock.options()).await.expect("it opens");
        let story = Story(Rig::on(bucket, |options| {
            options.backup.url = Some("s3://vault".to_owned());
            options.remote.same_provider = mock.options();
            options.remote.other_provider = mock.options();
        }));
        story.put("s", 1, "ann").await;
        story.back_up("s").await;
        let remaining = Vec::from_iter(versioned.map(|_| "backup s?"));
        for dropped in [&["backup s/bak"][..], &[]] {
            let receipt = story.erase("s", of_ann(ALL_OPTIONS)).await;
            assert_receipt(&receipt, dropped, &remaining);
            let is_explained = receipt.to_string().contains("versioning");
            assert_eq!(is_explained, versioned.is_some(), "{receipt}");
        }
    }
}
