//! Vector attributes that are added to a namespace with documents.

use super::*;
use crate::OnConflict;

fn add_cover() -> Write {
    Write::new().declare("cover", Attribute::vector(2))
}

/// Asserts that exactly these books have a cover, nearest first.
async fn assert_covers(books: &Namespace, expected: &[u64]) -> Result<()> {
    let hits = books.query(nearest("cover", &[1.0, 0.0])).await?;
    assert_eq!(ids(&hits), expected);
    for id in all_ids(books).await? {
        let hit = books.get(id).await?.expect("a listed book");
        assert_eq!(
            hit.vector("cover").is_some(),
            expected.contains(&id),
            "{id}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn search_of_an_added_vector_attribute_skips_documents_without_it() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let db = open(url).await?;
    let books = books(&db).await?;
    books.flush().await?;
    books.write(add_cover()).await?;
    assert_covers(&books, &[]).await?;
    books.write([book(5, "Kim", 1901, [1.0, 2.0])]).await?;
    books.flush().await?;
    assert_covers(&books, &[]).await?;

    let mixed = [
        book(6, "Ulysses", 1922, [2.0, 1.0]).with("cover", [-1.0, 0.0]),
        book(7, "Beloved", 1987, [3.0, 1.0]).with("cover", Literal::NULL),
    ];
    books.write(mixed).await?;
    books
        .update(Document::new(1).with("cover", [1.0, 1.0]))
        .await?;
    assert_covers(&books, &[1, 6]).await?;
    db.close().await;

    let db = open(url).await?;
    let books = db.namespace("books");
    assert_covers(&books, &[1, 6]).await?;
    books.flush().await?;
    assert_covers(&books, &[1, 6]).await?;
    books
        .update(Document::new(1).with("cover", Literal::NULL))
        .await?;
    assert_covers(&books, &[6]).await?;
    books.flush().await?;
    books.compact().await?;
    assert_covers(&books, &[6]).await
}

#[tokio::test]
async fn added_vector_attribute_works_with_merge_undo_and_restore() -> Result<()> {
    let db = open("memory://").await?;
    let (books, draft) = (books(&db).await?, db.namespace("draft"));
    draft.branch_from("books").await?;
    let documents = [
        dune().with("cover", [1.0, 0.0]),
        book(5, "Kim", 1901, [1.0, 2.0]),
    ];
    draft.write(add_cover().upsert(documents)).await?;
    books.merge_from("draft", OnConflict::Refuse).await?;
    assert_covers(&books, &[4]).await?;

    books.create_snapshot("merged").await?;
    let seq = books.describe().await?.seq;
    books
        .update(Document::new(2).with("cover", [0.0, 1.0]))
        .await?;
    books.undo_since(seq).await?;
    assert_covers(&books, &[4]).await?;

    books.write([dune()]).await?;
    assert_covers(&books, &[]).await?;
    books.restore_snapshot("merged").await?;
    assert_covers(&books, &[4]).await
}
