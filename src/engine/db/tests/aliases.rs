//! The library beside the aliases that servers have made.

use super::*;
use crate::access_log;
use crate::engine::Location;
use crate::format::access::{self, AccessChange, AccessCheckpoint, AccessEntry, AliasRecord};
use crate::format::record;
use crate::types::Timestamp;

fn alias_of_books(name: &str) -> AliasRecord {
    AliasRecord {
        name: name.to_owned(),
        namespace: "books".to_owned(),
    }
}

async fn append(db: &Elacsym, seq: u64, change: AccessChange) -> Result<()> {
    let entry = AccessEntry {
        nonce: seq.to_string(),
        at: Timestamp(0),
        actor: "operator".to_owned(),
        action: "change".to_owned(),
        change,
    };
    assert!(access_log::append(&**db.node.engine().bucket(), seq, &entry).await?);
    Ok(())
}

#[tokio::test]
async fn no_call_creates_a_namespace_under_the_name_of_an_alias() -> Result<()> {
    let db = open("memory://").await?;
    let checkpoint = AccessCheckpoint {
        seq: 1,
        keys: Vec::new(),
        tenants: Vec::new(),
        aliases: vec![alias_of_books("older")],
        erasure_seq: None,
    };
    let key = access::key(access::CHECKPOINTS, 1);
    let bucket = db.node.engine().bucket();
    bucket.put(&key, record::encode(&checkpoint).into()).await?;
    let books = books(&db).await?;
    books.create_snapshot("s").await?;
    books.backups().create("b").await?;
    let live = db.namespace("live");
    live.write([dune()]).await?;
    live.backups().create("b").await?;
    live.delete().await?;
    append(&db, 2, AccessChange::PutAlias(alias_of_books("live"))).await?;

    let outcomes = [
        db.namespace("older").write([dune()]).await.map(drop),
        live.write([dune()]).await.map(drop),
        live.load([dune()]).await.map(drop),
        live.batch([Operation::upsert(dune())]).await.map(drop),
        live.branch_from("books").await.map(drop),
        live.copy_from("books", Location::default()).await.map(drop),
        live.undelete().await,
        live.backups().restore("b").await.map(drop),
        books.backups().restore_to("b", "live").await.map(drop),
        books.restore_snapshot_to("s", "live").await.map(drop),
    ];
    for (call, outcome) in outcomes.into_iter().enumerate() {
        let error = outcome.expect_err("refused");
        assert_eq!(error.code(), Code::NamespaceExists, "{call}: {error}");
        assert!(error.message().contains("use the name `books`"), "{call}");
    }
    assert_eq!(db.list("").await?, ["books"]);

    append(&db, 3, AccessChange::RemoveAlias("live".to_owned())).await?;
    live.write([dune()]).await?;
    db.close().await;
    Ok(())
}
