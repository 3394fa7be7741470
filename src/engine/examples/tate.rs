//! Loads the Tate catalogue from an NDJSON file and searches its titles.

use std::{env, error::Error, fs::File, io::BufReader};

use elacsym_engine::{Attribute, Elacsym, Filter, IdKind, Language, Options, Write, bm25};
use serde_json::{Deserializer, Value};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let path = env::args().nth(1).ok_or("usage: tate FILE.ndjson")?;
    let file = BufReader::new(File::open(path)?);

    let db = Elacsym::open("memory://", Options::default()).await?;
    let tate = db.namespace("tate");
    let schema = Write::new()
        .create_namespace(IdKind::String)
        .declare("title", Attribute::stemmed_text(Language::English));
    tate.write(schema).await?;
    let records = Deserializer::from_reader(file).into_iter::<Value>();
    println!("loaded {} works", tate.try_load(records).await?);

    let query = bm25("title", "fishing boats at sea")
        .filter(Filter::gte("acquisition_year", 1900))
        .select(["title", "artist"])
        .limit(5);
    for hit in tate.query(query).await? {
        let [title, artist] = ["title", "artist"].map(|name| hit.str(name).unwrap_or("?"));
        println!("{}: {title} ({artist})", hit.id());
    }
    db.close().await;
    Ok(())
}
