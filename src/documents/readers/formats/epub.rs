//! EPUB.

use std::io::Cursor;

use rbook::Epub;

use super::{archive, html};
use crate::chunks::Document;
use crate::readers::refusal::{Refusal, damaged};

const FORMAT: &str = "an EPUB";
/// The licences of Adobe, Apple and Readium, for a book whose chapters are encrypted.
const LICENCES: [&str; 3] = [
    "meta-inf/rights.xml",
    "meta-inf/sinf.xml",
    "meta-inf/license.lcpl",
];

pub(super) fn read(bytes: Vec<u8>) -> Result<Document, Refusal> {
    let names = archive::check(&bytes, FORMAT)?;
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    if has("meta-inf/encryption.xml") && LICENCES.into_iter().any(has) {
        return Err(Refusal::Locked);
    }
    let book = Epub::options()
        .skip_toc(true)
        .read(Cursor::new(bytes))
        .map_err(|error| damaged(FORMAT, error))?;
    let (mut document, mut n_unread) = (Document::default(), 0);
    for chapter in book.reader() {
        match chapter {
            Ok(chapter) => html::push_chapter(&mut document, chapter.content()),
            Err(_) => n_unread += 1,
        }
    }
    if n_unread > 0 {
        document
            .notes
            .push(format!("chapters that are missing or damaged: {n_unread}"));
    }
    if let Some(title) = book.metadata().title() {
        document.set_title(title.value());
    }
    Ok(document)
}
