//! Branches, merges, copies, snapshots, backups, undos and versions.

use super::*;
use crate::{Location, OnConflict, Undo, Value, Version};

async fn year(namespace: &Namespace, id: u64) -> Result<Option<i64>> {
    Ok(namespace.get(id).await?.and_then(|hit| hit.int("year")))
}

async fn set_year(namespace: &Namespace, id: u64, year: i64) -> Result<()> {
    namespace.update(Document::new(id).with("year", year)).await
}

#[tokio::test]
async fn conflicting_merge_is_refused_or_takes_theirs_as_requested() -> Result<()> {
    let db = open("memory://").await?;
    let (books, draft) = (books(&db).await?, db.namespace("draft"));
    assert_eq!(draft.branch_from("books").await?.rows, 4);
    assert_code(draft.branch_from("books").await, Code::NamespaceExists);
    draft.remove(2).await?;
    set_year(&draft, 1, 2000).await?;
    set_year(&books, 1, 1000).await?;

    let preview = books.preview_merge("draft", OnConflict::Theirs).await?;
    assert_eq!(preview.conflicts, [DocId::Uint(1)]);
    let refusal = books.merge_from("draft", OnConflict::Refuse).await;
    assert_code(refusal, Code::MergeConflict);
    assert_eq!(all_ids(&books).await?, [1, 2, 3, 4]);

    books.merge_from("draft", OnConflict::Theirs).await?;
    assert_eq!(all_ids(&books).await?, [1, 3, 4]);
    assert_eq!(year(&books, 1).await?, Some(2000));
    Ok(())
}

#[tokio::test]
async fn copy_outlives_its_purged_source() -> Result<()> {
    let db = open("memory://").await?;
    let (books, copy) = (books(&db).await?, db.namespace("copy"));
    assert!(copy.copy_from("books", Location::Own).await?.copied_bytes > 0);
    books.purge().await?;
    assert_answers(&copy).await
}

#[tokio::test]
async fn snapshot_survives_flush_compaction_and_reopening() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let db = open(url).await?;
    let books = books(&db).await?;
    let snapshot = books.create_snapshot("full").await?;
    assert_code(books.create_snapshot("full").await, Code::SnapshotExists);
    books.remove(1).await?;
    books.flush().await?;
    books.compact().await?;
    db.close().await;

    let db = open(url).await?;
    let books = db.namespace("books");
    assert_eq!(books.snapshots().await?, [("full".to_owned(), snapshot)]);
    books.restore_snapshot_to("full", "old").await?;
    assert_eq!(all_ids(&db.namespace("old")).await?, [1, 2, 3, 4]);
    assert_eq!(all_ids(&books).await?, [2, 3, 4]);
    books.restore_snapshot("full").await?;
    assert_eq!(all_ids(&books).await?, [1, 2, 3, 4]);

    books.delete_snapshot("full").await?;
    assert_code(books.restore_snapshot("full").await, Code::SnapshotNotFound);
    Ok(())
}

#[tokio::test]
async fn backup_is_restored_by_another_database() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let vault = dir.path().to_str().expect("UTF-8");
    let options = || Options::default().threads(1).set("backup.url", vault);
    let original = books(&Elacsym::open("memory://", options()).await?).await?;
    let backups = original.backups();
    assert!(backups.create("first").await?.copied_files > 0);
    assert_eq!(backups.create("second").await?.copied_files, 0);
    assert!(backups.create_full("third").await?.copied_files > 0);
    assert_code(backups.create("first").await, Code::BackupExists);
    backups.delete("first").await?;

    let db = Elacsym::open("memory://", options()).await?;
    let backups = db.namespace("books").backups_at(vault);
    assert_eq!(backups.list().await?.backups.len(), 2);
    assert_eq!(backups.verify("second").await?.rows, 4);
    assert_code(backups.verify("first").await, Code::BackupNotFound);
    backups.restore("second").await?;
    backups.restore_to("third", "spare").await?;
    assert_answers(&db.namespace("books")).await?;
    assert_answers(&db.namespace("spare")).await
}

#[tokio::test]
async fn undo_reverts_writes_in_a_range_and_keeps_later_writes() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let start = books.describe().await?.seq;
    let mistake = books.write(Write::new().delete([1])).await?.seq;
    books.flush().await?;
    books.remove(2).await?;
    let undo = |dry_run| Undo {
        since: Some(start.into()),
        until: Some(mistake.into()),
        dry_run,
        ..Undo::default()
    };
    assert_eq!(books.undo(undo(true)).await?.rows_matched, 1);
    assert_eq!(all_ids(&books).await?, [3, 4]);
    let repaired = books.undo(undo(false)).await?.seq;
    assert_eq!(all_ids(&books).await?, [1, 3, 4]);

    books.remove(3).await?;
    books.undo_since(repaired).await?;
    assert_eq!(all_ids(&books).await?, [1, 3, 4]);
    Ok(())
}

#[tokio::test]
async fn versions_list_the_last_writes_oldest_first() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let start = books.describe().await?.seq;
    set_year(&books, 1, 1905).await?;
    books.remove(1).await?;
    let stored_year = |version: &Version| version.fields.as_ref()?.get("year").cloned();
    let history = books.versions(1, None, 10).await?;
    let years: Vec<_> = history.versions.iter().map(stored_year).collect();
    assert_eq!(
        years,
        [Some(Value::Int(1904)), Some(Value::Int(1905)), None]
    );
    assert_eq!(
        books
            .versions(1, Some(start.into()), 10)
            .await?
            .versions
            .len(),
        2
    );
    assert_eq!(books.versions(1, None, 1).await?.versions.len(), 1);
    Ok(())
}

#[tokio::test]
async fn history_calls_with_invalid_arguments_are_rejected() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let unlisted = dir.path().to_str().expect("UTF-8");
    let db = open("memory://").await?;
    let (books, new) = (books(&db).await?, db.namespace("new"));
    assert_invalid(new.branch_from("a/b").await, "namespace name");
    assert_invalid(
        books.merge_from("", OnConflict::Ours).await,
        "namespace name",
    );
    assert_invalid(books.create_snapshot("..").await, "snapshot name");
    assert_invalid(books.undo_since(at_snapshot("")).await, "snapshot name");
    assert_invalid(books.undo(Undo::default()).await, "selects nothing");
    assert_invalid(books.versions(1, None, 0).await, "`limit`");
    assert_invalid(books.backups().create("a/b").await, "backup name");
    assert_invalid(books.backups_at(unlisted).create("a").await, "not allowed");
    let elsewhere = Location::Url(unlisted.to_owned());
    assert_invalid(new.copy_from("books", elsewhere).await, "not allowed");
    assert_eq!(db.list("").await?, ["books"]);
    Ok(())
}
