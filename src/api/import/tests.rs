//! The importer, used as a program uses it.

use std::io::{self, Write as _};
use std::path::Path;

use bytes::Bytes;
use elacsym_engine::{Elacsym, Namespace, Options};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{StreamExt, stream};

use super::{Import, ImportOptions, LoadReply, LoadReport, Upload, format_of_path};
use crate::error::{Code, ErrorKind, Fact, Result};
use crate::wire::parameters::Parameters;

const BOOKS_CSV: &str =
    "id,title,year\r\n1,\"Emma, a novel\",1815\r\n2,Märchen,1812\r\n3,Dune,1965";

async fn open_namespace() -> Result<Namespace> {
    let db = Elacsym::open("memory://", Options::default().threads(1)).await?;
    Ok(db.namespace("books"))
}

fn csv_options() -> ImportOptions {
    ImportOptions::default().format("csv")
}

fn expect_report(reply: LoadReply) -> LoadReport {
    match reply {
        LoadReply::Report(report) => report,
        LoadReply::Preview(preview) => panic!("expected a report, found {preview:?}"),
    }
}

#[tokio::test]
async fn csv_gives_the_same_documents_at_any_frame_size() -> Result<()> {
    for frame_bytes in [1, 3, 7, 1_000] {
        let books = open_namespace().await?;
        let frames = BOOKS_CSV
            .as_bytes()
            .chunks(frame_bytes)
            .map(Bytes::from_static);
        let upload = Upload {
            content_type: Some("text/csv; charset=utf-8".to_owned()),
            ..Upload::new(stream::iter(frames.map(Ok)))
        };
        let report = expect_report(books.import(ImportOptions::default(), upload).await?);
        assert_eq!(report.rows_upserted, 3, "frames of {frame_bytes}");
        let book = books.get(2).await?.expect("imported");
        assert_eq!(
            (book.str("title"), book.int("year")),
            (Some("Märchen"), Some(1812))
        );
    }
    Ok(())
}

#[tokio::test]
async fn gzip_ndjson_file_is_recognized_by_its_name() -> Result<()> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(b"{\"id\": 1, \"name\": \"Emma\"}\n{\"id\": 2, \"name\": \"Dune\"}\n")
        .expect("compressed");
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("books.jsonl.gz");
    std::fs::write(&path, gzip.finish().expect("compressed")).expect("written");

    let books = open_namespace().await?;
    let options = ImportOptions::default().rename("name", "title");
    assert_eq!(
        expect_report(books.import_file(options, &path).await?).rows_upserted,
        2
    );
    assert_eq!(
        books.get(2).await?.expect("imported").str("title"),
        Some("Dune")
    );
    Ok(())
}

#[tokio::test]
async fn invalid_row_fails_the_import_unless_it_is_skipped() -> Result<()> {
    let books = open_namespace().await?;
    let upload = || Upload::from_bytes("id,year\n1,1815\n2,soon\n3,1965\n");
    let options = csv_options().schema(r#"{"year": "int"}"#)?;

    let error = books
        .import(options.clone(), upload())
        .await
        .expect_err("an invalid row");
    assert_eq!(error.kind(), ErrorKind::InvalidRequest);
    assert!(error.facts().contains(&Fact::Line(3)), "{error}");

    let report = expect_report(
        books
            .import(options.skip_invalid_rows(true), upload())
            .await?,
    );
    assert_eq!(
        (
            report.rows_upserted,
            report.rows_failed,
            report.errors[0].line
        ),
        (2, 1, 3)
    );
    Ok(())
}

#[tokio::test]
async fn import_with_the_same_idempotency_key_resumes_after_a_broken_stream() -> Result<()> {
    // Long rows fill a piece by its bytes, with few documents.
    let padding = " ".repeat(10_000);
    let rows: Vec<Bytes> = (0..1_200)
        .map(|id| format!("{{\"id\": {id}{padding}}}\n").into())
        .collect();
    let upload = |n_rows: usize, error: Option<io::Error>| {
        let frames = stream::iter(rows.clone()).take(n_rows).map(Ok);
        Upload {
            content_type: Some("ndjson".to_owned()),
            idempotency_key: Some(b"books".to_vec()),
            ..Upload::new(frames.chain(stream::iter(error.map(Err))))
        }
    };
    let books = open_namespace().await?;

    let broken_upload = upload(1_100, Some(io::ErrorKind::ConnectionReset.into()));
    let error = books
        .import(ImportOptions::default(), broken_upload)
        .await
        .expect_err("truncated");
    let n_committed = books.count(None).await?;
    assert!((1..1_100).contains(&n_committed), "{n_committed}");
    assert!(
        error.facts().contains(&Fact::RowsUpserted(n_committed)),
        "{error}"
    );

    let report = expect_report(
        books
            .import(ImportOptions::default(), upload(1_200, None))
            .await?,
    );
    assert_eq!(
        (report.rows_repeated, report.rows_upserted),
        (n_committed, 1_200 - n_committed)
    );
    assert_eq!(books.count(None).await?, 1_200);
    Ok(())
}

#[tokio::test]
async fn dry_run_import_previews_rows_without_creating_the_namespace() -> Result<()> {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("books.csv");
    std::fs::write(&path, BOOKS_CSV).expect("written");
    let books = open_namespace().await?;
    let reply = books
        .import_file(ImportOptions::default().dry_run(true), &path)
        .await?;
    assert!(matches!(reply, LoadReply::Preview(preview) if preview.rows.len() == 3));
    assert_eq!(
        books.describe().await.expect_err("not created").kind(),
        ErrorKind::NotFound
    );
    Ok(())
}

#[tokio::test]
async fn import_of_a_missing_file_or_unknown_extension_is_refused() -> Result<()> {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("books.data");
    let books = open_namespace().await?;
    let error = books
        .import_file(csv_options(), &path)
        .await
        .expect_err("no file");
    assert_eq!(error.kind(), ErrorKind::NotFound);
    assert!(error.message().contains("books.data"), "{error}");

    std::fs::write(&path, BOOKS_CSV).expect("written");
    let error = books
        .import_file(ImportOptions::default(), &path)
        .await
        .expect_err("no format");
    assert_eq!(error.code(), Code::UnsupportedFormat);
    assert_eq!(
        expect_report(books.import_file(csv_options(), &path).await?).rows_upserted,
        3
    );
    Ok(())
}

#[test]
fn file_extensions_determine_import_format_and_compression() {
    for (name, expected_format) in [
        ("data/Books.TSV", Some(("csv", None))),
        ("books.pq.zst", Some(("parquet", Some("zstd")))),
        ("books.gz", None),
    ] {
        assert_eq!(format_of_path(Path::new(name)), expected_format, "{name}");
    }
}

#[test]
fn import_with_several_invalid_parameters_reports_the_first() {
    let parameters = Parameters::from_query("map=a%3Db&dates=ymd&on_error=retry");
    let error = ImportOptions::parse(&parameters).expect_err("invalid");
    assert_eq!(
        error.message(),
        "parameter `dates`: expected dmy or mdy, found `ymd`"
    );
}
