//! Change feeds: pages since a point, and feeds that stay open.

use futures::StreamExt;

use super::*;
use crate::{Change, WalSeq};

fn changes(page: &Page) -> Vec<(u64, Change)> {
    let kinds = page.hits.iter().filter_map(Hit::change);
    ids(&page.hits).into_iter().zip(kinds).collect()
}

/// Skips the pages of commits that changed no document.
async fn next_changes(feed: &mut Feed) -> Result<Vec<(u64, Change)>> {
    loop {
        let page = within_ms(30_000, feed.next_page())
            .await
            .expect("a commit")?;
        if !page.hits.is_empty() {
            return Ok(changes(&page));
        }
    }
}

#[tokio::test]
async fn changes_are_paged_and_resume_after_flush_compaction_and_reopening() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let db = open(url).await?;
    let books = books(&db).await?;
    let from_start = || scan().since(WalSeq(0)).limit(3);
    let first = books.page(from_start()).await?;
    assert_eq!((ids(&first.hits), first.next_since), (vec![1, 2, 3], None));
    let rest = from_start().cursor(first.next_cursor.as_deref());
    let last = books.page(rest).await?;
    assert_eq!(changes(&last), [(4, Change::Added)]);

    books.update(Document::new(1).with("year", 1905)).await?;
    books.flush().await?;
    books.remove(2).await?;
    books.compact().await?;
    db.close().await;

    let books = open(url).await?.namespace("books");
    let position = last.next_since.expect("the last page");
    let page = books.page(scan().since(position)).await?;
    assert_eq!(changes(&page), [(1, Change::Changed), (2, Change::Left)]);
    Ok(())
}

#[tokio::test]
async fn open_feed_waits_for_the_commits_of_another_handle() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let writer = books(&open(url).await?).await?;
    let reader = open(url).await?.namespace("books");
    let mut feed = reader.follow(scan().since(WalSeq(0)).limit(3))?;
    assert_eq!(ids(&feed.next_page().await?.hits), [1, 2, 3]);
    assert_eq!(ids(&feed.next_page().await?.hits), [4]);

    let (news, removal) = futures::join!(next_changes(&mut feed), writer.remove(3));
    removal?;
    assert_eq!(news?, [(3, Change::Left)]);
    writer.flush().await?;
    writer.write([book(5, "Kim", 1901, [1.0, 2.0])]).await?;
    assert_eq!(next_changes(&mut feed).await?, [(5, Change::Added)]);
    Ok(())
}

#[tokio::test]
async fn feed_stream_ends_with_an_error_when_the_database_closes() -> Result<()> {
    let db = open("memory://").await?;
    let books = books(&db).await?;
    let mut pages = books.follow(scan().since(WalSeq(0)))?.into_stream();
    assert_eq!(pages.next().await.expect("the first page")?.hits.len(), 4);
    db.close().await;
    let closed = pages.next().await.expect("an error").expect_err("closed");
    assert_eq!(closed.kind(), ErrorKind::Unavailable);
    assert!(pages.next().await.is_none());
    Ok(())
}

#[tokio::test]
async fn only_a_change_feed_can_be_followed() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let start = WalSeq(0);
    for query in [scan(), all().since(start), scan().since(start).as_of(start)] {
        assert_invalid(books.follow(query), "needs a change feed");
    }
    Ok(())
}
