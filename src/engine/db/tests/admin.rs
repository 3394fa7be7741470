//! Schema changes, settings, statistics, the cache and deletion.

use super::*;
use crate::{MergeSettingsChange, Pinning, SettingsChange};

fn max_segments(count: u32) -> SettingsChange {
    SettingsChange {
        merging: MergeSettingsChange {
            max_segments: Some(Some(count)),
            ..MergeSettingsChange::default()
        },
        ..SettingsChange::default()
    }
}

#[tokio::test]
async fn write_declares_and_drops_attributes() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let change = Write::new()
        .drop_attribute("year")
        .declare("author", Attribute::text().glob().fuzzy());
    books.write(change).await?;
    let schema = books.describe().await?.schema;
    assert!(schema.get("year").is_none() && schema.get("author").is_some());
    let hit = books.get(1).await?.expect("a stored document");
    assert_eq!(
        (hit.get("year"), hit.str("title")),
        (None, Some("Sea Wolf"))
    );

    let drop = |name| Write::new().drop_attribute(name);
    assert_invalid(books.write(drop("id")).await, "invalid attribute name");
    let both = drop("title").declare("title", Attribute::text());
    assert_invalid(books.write(both).await, "declared and dropped");
    Ok(())
}

#[tokio::test]
async fn namespace_settings_are_validated_and_take_effect() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    books.set_read_only(true).await?;
    assert_code(books.write([dune()]).await, Code::NamespaceReadOnly);
    books.set_read_only(false).await?;
    books.write([dune()]).await?;

    books.configure(max_segments(5)).await?;
    let no_replicas = SettingsChange {
        pinning: Some(Some(Pinning { replicas: 0 })),
        ..SettingsChange::default()
    };
    assert_invalid(books.configure(no_replicas).await, "`replicas`");
    assert_invalid(books.configure(max_segments(1)).await, "`max_segments`");
    books.configure(SettingsChange::default()).await?;
    let settings = books.describe().await?.settings;
    assert_eq!(settings.merging.max_segments, Some(5));
    Ok(())
}

#[tokio::test]
async fn stats_show_flushed_rows_in_segments_and_warming_loads_them() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    assert_eq!(books.stats().await?.tail_rows, 4);
    books.flush().await?;
    let stats = books.stats().await?;
    assert_eq!((stats.tail_rows, stats.segments.rows), (0, 4));
    assert_eq!(books.compact_if_needed().await?.reason, None);
    books.evict().await?;
    assert!(books.warm().await?.bytes_total > 0);
    assert_answers(&books).await
}

#[tokio::test]
async fn deleted_namespace_can_be_undeleted_but_a_purged_one_cannot() -> Result<()> {
    let db = open("memory://").await?;
    let books = books(&db).await?;
    books.delete().await?;
    assert_code(books.count(None).await, Code::NamespaceNotFound);
    books.undelete().await?;
    assert_answers(&books).await?;

    books.purge().await?;
    assert!(books.undelete().await.is_err());
    assert!(db.list("").await?.is_empty());
    Ok(())
}
