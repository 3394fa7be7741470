//! Branches and snapshots share the index; copies and backups leave it out.

use super::*;
use crate::engine::Location;

const SOURCE_ROWS: u64 = 600;

fn other_name(text: &str) -> NamespaceName {
    NamespaceName::parse(text).expect("a legal name")
}

/// Makes the source replace its index and collect garbage, and asserts that the files of `old_state` remain.
async fn replace_held_index(engine: &Engine, bucket: &Arc<dyn Bucket>, old_state: &State) {
    add_segment(engine, SOURCE_ROWS..SOURCE_ROWS + 2 * MIN_ROWS).await;
    merge(engine).await;
    let new_key = sole_index_key(&*state(engine).await);
    assert_ne!(new_key, sole_index_key(old_state));
    collect_garbage(engine).await;
    let files = stored_files(bucket).await;
    assert!(files.is_superset(&named_files(old_state)), "{files:?}");
}

#[tokio::test(start_paused = true)]
async fn branch_keeps_a_vector_index_that_its_source_replaces() {
    let bucket = memory();
    let engine = indexed(&bucket, SOURCE_ROWS).await;
    merge(&engine).await;
    let (old_state, branch) = (state(&engine).await, other_name("branch"));
    engine
        .history()
        .branch(&branch, &name())
        .await
        .expect("a branch");
    replace_held_index(&engine, &bucket, &old_state).await;
    let cold_engine = server(&bucket, 2, manual());
    assert_matches_exact_in(&cold_engine, &branch, &everything(), SOURCE_ROWS, "branch").await;
    sleep_ms(SETTLED_MS).await;
    let branch_state = state_in(&cold_engine, &branch).await;
    assert_eq!(named_files(&branch_state), named_files(&old_state));
}

#[tokio::test(start_paused = true)]
async fn snapshot_keeps_a_replaced_vector_index_and_a_restore_brings_it_back() {
    let bucket = memory();
    let engine = indexed(&bucket, SOURCE_ROWS).await;
    merge(&engine).await;
    let old_state = state(&engine).await;
    let snapshot = engine.history().create_snapshot(&name(), "before").await;
    snapshot.expect("a snapshot");
    replace_held_index(&engine, &bucket, &old_state).await;
    let report = engine
        .history()
        .restore_snapshot(&name(), "before", None)
        .await;
    report.expect("a restore");
    assert_no_garbage(&engine, &bucket, "restored").await;
    assert_eq!(stored_files(&bucket).await, named_files(&old_state));
    assert_matches_exact(&engine, "restored").await;
    assert_matches_exact(&server(&bucket, 2, manual()), "restored, cold").await;
}

#[tokio::test(start_paused = true)]
async fn copy_and_restored_backup_start_without_a_vector_index_and_get_their_own() {
    let bucket = memory();
    let engine = indexed(&bucket, SOURCE_ROWS).await;
    merge(&engine).await;
    let (source, source_files) = (name(), stored_files(&bucket).await);
    let targets = ["copy", "restored"].map(other_name);
    let report = engine
        .history()
        .copy(&targets[0], &source, &Location::Own)
        .await;
    report.expect("a copy");
    let report = engine.backups().create(&source, "full", None, true).await;
    report.expect("a backup");
    let report = engine
        .backups()
        .restore(&source, "full", None, Some(&targets[1]));
    report.await.expect("a restore");
    assert_eq!(stored_files(&bucket).await, source_files);
    let builder = server(&bucket, 2, automatic());
    for target in &targets {
        let case = target.to_string();
        assert!(index_keys(&*state_in(&engine, target).await).is_empty());
        assert_matches_exact_in(&builder, target, &everything(), SOURCE_ROWS, &case).await;
        sleep_ms(SETTLED_MS).await;
        let key = sole_index_key(&*state_in(&builder, target).await);
        assert!(!source_files.contains(&key), "{case}");
        assert_matches_exact_in(&builder, target, &everything(), SOURCE_ROWS, &case).await;
    }
}
