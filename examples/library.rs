//! Runs the engine inside a program: a write, a filtered hybrid search, and a read of the past.

use elacsym_engine::{
    Attribute, Document, Elacsym, Filter, Hit, Options, Result, Write, bm25, hybrid, nearest,
};

#[tokio::main]
async fn main() -> Result<()> {
    // Or a directory, or "s3://bucket/prefix".
    let db = Elacsym::open("memory://", Options::default()).await?;
    let books = db.namespace("books");

    let documents = [
        book(1, "Moby-Dick", 1851, [1.0, 0.0]),
        book(2, "The Sea-Wolf", 1904, [0.9, 0.1]),
        book(3, "Dune", 1965, [0.0, 1.0]),
    ];
    let schema = Write::new().declare("title", Attribute::text());
    let first_write = books.write(schema.upsert(documents)).await?;

    let query = || {
        hybrid([bm25("title", "sea"), nearest("vector", &[1.0, 0.0])])
            .filter(Filter::gte("year", 1900))
            .select(["title"])
    };
    let hits = books.query(query()).await?;
    println!("hybrid search: {:?}", titles(&hits));

    books.remove(2).await?;
    let current_hits = books.query(query()).await?;
    println!("after a delete: {:?}", titles(&current_hits));
    let past_hits = books.query(query().as_of(first_write.seq)).await?;
    println!("as of the first write: {:?}", titles(&past_hits));
    db.close().await;

    assert_eq!(titles(&hits), ["The Sea-Wolf", "Dune"]);
    assert_eq!(titles(&current_hits), ["Dune"]);
    assert_eq!(titles(&past_hits), titles(&hits));
    Ok(())
}

fn book(id: u64, title: &str, year: i64, vector: [f32; 2]) -> Document {
    Document::new(id)
        .with("title", title)
        .with("year", year)
        .with("vector", vector)
}

fn titles(hits: &[Hit]) -> Vec<&str> {
    hits.iter().filter_map(|hit| hit.str("title")).collect()
}
