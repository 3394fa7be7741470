//! An erasure destroys nothing for an equal name or an equal id.

use serde_json::json;

use super::{ALL_OPTIONS, Story, assert_receipt, of_ann, of_first_id};

#[tokio::test]
async fn erasure_in_a_reused_name_spares_the_relatives_of_its_earlier_namespace() {
    for (is_purged, is_now_a_branch) in [(false, false), (true, false), (false, true), (true, true)]
    {
        for request in [of_first_id(ALL_OPTIONS), of_ann(ALL_OPTIONS)] {
            let story = Story::new();
            story.put("prod", 1, "ann").await;
            story.branch("tmp", "prod").await;
            story.branch("sibling", "prod").await;
            story.branch("child", "tmp").await;
            for name in ["prod", "child"] {
                story.snapshot(name).await;
                story.back_up(name).await;
            }
            if is_purged {
                story.purge("tmp").await;
            } else {
                story.delete("tmp").await;
            }
            if is_now_a_branch {
                story.put("zeta", 1, "ann").await;
                story.branch("tmp", "zeta").await;
            } else {
                story.put("tmp", 1, "ann").await;
            }
            let receipt = story.erase("tmp", request).await;
            assert_eq!(receipt["rows_erased"], 1 + u64::from(is_now_a_branch));
            let remaining = super::holders(&receipt["remaining"]);
            let of_child = [
                "backup child/bak",
                "branch child",
                "snapshot child/merge-base",
                "snapshot child/snap",
            ];
            assert_eq!(remaining, of_child);
            for name in ["prod", "sibling", "child"] {
                assert_eq!(story.users(name).await, ["ann"], "{name}");
            }
            assert_eq!(story.kept("prod").await, ["snap", "bak"]);
            assert_eq!(story.kept("child").await, ["merge-base", "snap", "bak"]);
            story.restore("prod").await;
        }
    }
}

#[tokio::test]
async fn erasure_in_a_source_spares_the_new_owner_of_the_name_of_its_branch() {
    let story = Story::new();
    story.put("prod", 1, "ann").await;
    story.branch("tmp", "prod").await;
    story.back_up("tmp").await;
    story.delete("tmp").await;
    story.put("tmp", 1, "ann").await;
    story.post("tmp", "backups", json!({"name": "new"})).await;
    let receipt = story.erase("prod", of_first_id(ALL_OPTIONS)).await;
    assert_receipt(&receipt, &["backup tmp/bak", "deleted_namespace tmp"], &[]);
    assert_eq!(story.users("tmp").await, ["ann"]);
    story.post("tmp", "backups/new/restore", json!({})).await;
}

#[tokio::test]
async fn purged_stranger_in_the_name_of_a_purged_branch_is_not_listed() {
    let story = Story::new();
    story.put("s", 1, "ann").await;
    story.branch("b", "s").await;
    story.purge("b").await;
    story.put("b", 1, "bob").await;
    story.back_up("b").await;
    story.branch("leaf", "b").await;
    story.purge("b").await;
    assert_receipt(&story.erase("s", of_first_id(&[])).await, &[], &[]);
}

#[tokio::test]
async fn backup_of_an_earlier_namespace_goes_only_with_both_options_and_a_match() {
    let backup: &[&str] = &["backup s/bak"];
    for (request, dropped, remaining) in [
        (of_ann(&["drop_backups"]), &[][..], &[][..]),
        (of_ann(ALL_OPTIONS), &[], &[]),
        (of_first_id(&["drop_backups"]), &[], backup),
        (of_first_id(ALL_OPTIONS), backup, &[]),
    ] {
        let story = Story::new();
        story.put("s", 1, "carl").await;
        story.back_up("s").await;
        story.purge("s").await;
        story.put("s", 1, "ann").await;
        assert_receipt(&story.erase("s", request).await, dropped, remaining);
        assert_eq!(story.kept("s").await.is_empty(), !dropped.is_empty());
    }
}

#[tokio::test]
async fn documents_that_relatives_have_added_under_one_id_are_different_documents() {
    for (of_bob, erased_in) in [("s", "s"), ("s", "b"), ("sibling", "b")] {
        for has_merge_base in [true, false] {
            let story = Story::new();
            story.put("s", 1, "eve").await;
            story.branch("b", "s").await;
            story.branch("sibling", "s").await;
            story.put(of_bob, 2, "bob").await;
            story.put("b", 2, "ann").await;
            story.snapshot(of_bob).await;
            story.back_up(of_bob).await;
            for name in ["b", "sibling"] {
                let path = format!("/v1/namespaces/{name}/snapshots/merge-base");
                if !has_merge_base {
                    story.0.ok("DELETE", &path, json!(null)).await;
                }
            }
            let receipt = story.erase(erased_in, of_ann(ALL_OPTIONS)).await;
            let unverified = [
                format!("backup {of_bob}/bak?"),
                format!("branch {of_bob}?"),
                format!("snapshot {of_bob}/snap?"),
            ];
            let unverified = unverified.each_ref().map(String::as_str);
            // Without the merge bases, nothing tells that the branch has not inherited the id.
            let remaining: &[&str] = if has_merge_base { &[] } else { &unverified };
            assert_receipt(&receipt, &[], remaining);
            assert_eq!(story.users(of_bob).await, ["eve", "bob"]);
            assert_eq!(story.users("b").await, ["eve"]);
        }
    }
}

#[tokio::test]
async fn later_erasure_names_a_snapshot_that_an_earlier_one_has_left_and_does_not_drop_it() {
    let story = Story::new();
    story.put("s", 1, "guest").await;
    story.snapshot("s").await;
    story.put("s", 1, "ann").await;
    story.put("s", 2, "bob").await;
    story.erase("s", of_ann(&[])).await;
    let of_bob = json!({"filters": ["user", "Eq", "bob"], "drop_snapshots": true});
    assert_receipt(&story.erase("s", of_bob).await, &[], &["snapshot s/snap?"]);
    let by_id = json!({"ids": [2], "drop_snapshots": true});
    assert_receipt(&story.erase("s", by_id).await, &[], &[]);
}
