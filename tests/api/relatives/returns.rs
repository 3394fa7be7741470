//! An erased document does not return through a relative unless a request says so.

use serde_json::{Value, json};

use super::{Story, of_ann, of_first_id};

#[tokio::test]
async fn backup_of_a_deleted_relative_is_not_restored_unasked() {
    for is_purged in [false, true] {
        for options in [
            &["erase_branches", "drop_deleted_namespaces"][..],
            &["erase_branches"],
        ] {
            let story = Story::new();
            story.put("s", 2, "bob").await;
            story.branch("b", "s").await;
            story.post("b", "backups", json!({"name": "early"})).await;
            story.put("b", 1, "ann").await;
            story.back_up("b").await;
            if is_purged {
                story.purge("b").await;
            } else {
                story.delete("b").await;
            }
            story.erase("s", of_ann(options)).await;
            for body in [json!({}), json!({"target": "copy"})] {
                assert_eq!(story.status_of("b", "backups/bak/restore", body).await, 409);
            }
            let asked = json!({"include_erased": true});
            story.post("b", "backups/bak/restore", asked).await;
            assert_eq!(story.users("b").await, ["ann", "bob"]);
        }
    }
}

#[tokio::test]
async fn branch_that_has_got_an_erased_document_back_is_not_merged_unasked() {
    let asked = json!({"include_erased": true});
    for way in ["snapshot", "backup", "merge"] {
        let story = Story::new();
        story.put("s", 2, "bob").await;
        story.branch("b", "s").await;
        story.snapshot("b").await;
        story.put("b", 1, "ann").await;
        story.post("b", "snapshots", json!({"name": "late"})).await;
        story.back_up("b").await;
        story.erase("s", of_first_id(&["erase_branches"])).await;
        match way {
            "snapshot" => {
                story
                    .post("b", "snapshots/late/restore", asked.clone())
                    .await
            }
            "backup" => story.post("b", "backups/bak/restore", asked.clone()).await,
            _ => {
                let old = json!({"target": "leaf", "include_erased": true});
                story.post("b", "snapshots/snap/restore", old).await;
                story.put("leaf", 1, "ann").await;
                let merge =
                    json!({"from": "leaf", "include_erased": true, "on_conflict": "theirs"});
                story.post("b", "merge", merge).await
            }
        };
        assert_eq!(story.users("b").await, ["ann", "bob"], "{way}");
        let status = story.status_of("s", "merge", json!({"from": "b"})).await;
        assert_eq!(status, 409, "{way}");
        assert_eq!(story.users("s").await, ["bob"], "{way}");
    }
}

#[tokio::test]
async fn refused_restore_and_restore_of_a_later_state_leave_the_branch_mergeable() {
    let story = Story::new();
    story.put("s", 1, "ann").await;
    story.branch("b", "s").await;
    story.back_up("b").await;
    story.snapshot("b").await;
    story.erase("s", of_first_id(&["erase_branches"])).await;
    for path in ["snapshots/snap/restore", "backups/bak/restore"] {
        assert_eq!(story.status_of("b", path, json!({})).await, 409);
    }
    story.put("b", 2, "bob").await;
    story.post("b", "snapshots", json!({"name": "late"})).await;
    story.post("b", "snapshots/late/restore", Value::Null).await;
    story.post("s", "merge", json!({"from": "b"})).await;
    assert_eq!(story.users("s").await, ["bob"]);
}
