//! Imports a file, such as NDJSON, CSV or Parquet, into memory or a directory, and searches its text.

use std::env;
use std::error::Error;

use elacsym_api::import::{Import, ImportOptions, LoadReply};
use elacsym_engine::{Elacsym, Options, Value, search};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (file, words, location) = match arguments.as_slice() {
        [file, words] => (file, words, "memory://"),
        [file, words, directory] => (file, words, directory.as_str()),
        _ => return Err("usage: import FILE WORDS [DIRECTORY]".into()),
    };

    let db = Elacsym::open(location, Options::default()).await?;
    let documents = db.namespace("documents");

    // The name of the file gives its format. Its content gives the schema, with a full-text index for prose.
    let options = ImportOptions::default().number_rows(true);
    let LoadReply::Report(report) = documents.import_file(options, file).await? else {
        unreachable!("only a dry run returns a preview");
    };
    println!("{report:#?}");

    let hits = documents.query(search(words).limit(3).select_all()).await?;
    for hit in &hits {
        println!("{}", hit.id());
        for (name, value) in hit.attributes() {
            if let Value::String(text) = value {
                println!("  {name}: {text}");
            }
        }
    }
    db.close().await;

    assert!(report.rows_upserted > 0, "{file} has no documents");
    assert!(!hits.is_empty(), "no document matches `{words}`");
    Ok(())
}
