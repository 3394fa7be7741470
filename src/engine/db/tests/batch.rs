//! Batches of operations, and conditions that refer to the new document.

use super::*;
use crate::types::operation::OperationFailure;

#[tokio::test]
async fn batch_applies_operations_in_order_and_lists_those_that_fail() -> Result<()> {
    let db = open("memory://").await?;
    let books = books(&db).await?;
    let operations = [
        Operation::upsert(book(5, "Ubik", 1968, [0.0, 1.0])),
        Operation::update(Document::new(5).with("year", 1969)),
        Operation::soft_delete(1),
        Operation::update(Document::new(1).with("year", 0)),
        Operation::restore(1),
        Operation::remove(2),
        Operation::remove(9),
    ];
    assert_eq!(
        books.batch(operations).await?.failures,
        [
            (3, OperationFailure::SoftDeleted),
            (6, OperationFailure::NotFound)
        ]
    );
    let hits = books.query(all().select(["year"])).await?;
    let years: Vec<_> = hits.iter().filter_map(|hit| hit.int("year")).collect();
    assert_eq!(years, [1904, 1815, 1965, 1969]);
    Ok(())
}

#[tokio::test]
async fn json_condition_compares_each_stored_document_with_its_replacement() -> Result<()> {
    let db = open("memory://").await?;
    let books = books(&db).await?;
    let patch = || Write::new().patch([1, 2].map(|id| Document::new(id).with("year", 1910)));
    let if_older = json!(["year", "Lt", {"$ref_new": "year"}]);
    let outcome = books
        .write(patch().only_if_json(if_older.clone()).return_ids())
        .await?;
    assert_eq!(outcome.rows_patched, Some(1));
    assert_eq!(books.count(Filter::eq("year", 1952)).await?, 1);

    let too_deep = (0..200).fold(if_older.clone(), |inner, _| json!(["Not", inner]));
    for write in [
        patch().only_if_json(too_deep),
        patch().only_if_json(if_older).only_if(Filter::eq("id", 1)),
    ] {
        let error = books.write(write).await.expect_err("invalid");
        assert_eq!(error.kind(), ErrorKind::InvalidRequest, "{error}");
    }
    Ok(())
}
