//! PDF.
//!
//! Owns: the pages of a file as text with headings. Must not know: other formats. Read `read` first.

mod excerpt;
mod headings;
mod letters;

use unpdf::parser::raw::RawDocument;
use unpdf::{Block, ErrorKind, Page, ParseOptions};

use self::headings::Headings;
use self::letters::{as_typed, without_breaks};
use super::damaged;
use crate::chunks::{Document, Place};
use crate::readers::child::Refusal;

/// Pages that are parsed together. Each excerpt decodes its fonts again.
const PAGES_PER_EXCERPT: usize = 32;
/// Pages that a note names.
const NAMED_PAGES_MAX: usize = 8;
/// The share of a page from which its pictures are taken for a scan.
const SCAN_COVERAGE_MIN: f32 = 0.5;

pub(super) fn read(bytes: &[u8]) -> Result<Document, Refusal> {
    let refuse = |error: unpdf::Error| match error.kind() {
        ErrorKind::Encrypted | ErrorKind::InvalidPassword => Refusal::Locked,
        _ => damaged("a PDF", error),
    };
    let pdf = RawDocument::load(bytes).map_err(refuse)?;
    let page_ids = Vec::from_iter(pdf.pages().into_values());
    if page_ids.is_empty() {
        return Err(damaged("a PDF", "it has no pages"));
    }
    let (mut document, mut pages, mut is_tex) = (Document::default(), Vec::new(), false);
    for (ids, n_earlier) in page_ids
        .chunks(PAGES_PER_EXCERPT)
        .zip((0..).step_by(PAGES_PER_EXCERPT))
    {
        let options = ParseOptions::new().sequential().with_ocr_suppression(false);
        let excerpt =
            unpdf::parse_bytes_with_options(&excerpt::write(&pdf, ids), options).map_err(refuse)?;
        let metadata = excerpt.metadata;
        document.set_title(metadata.title.as_deref().unwrap_or_default());
        is_tex = [metadata.creator, metadata.producer]
            .iter()
            .flatten()
            .any(|name| name.contains("TeX") || name.contains("dvi"));
        for mut page in excerpt.pages {
            page.number += n_earlier;
            pages.push(page);
        }
    }
    let headings = Headings::new(&pdf, &page_ids, &pages);
    for page in &pages {
        push_page(&mut document, page, &headings, is_tex);
    }
    if document.is_blank()
        && pages
            .iter()
            .any(|page| page.image_op_count > 0 || page.fill_op_count > 0)
    {
        return Err(Refusal::Scan);
    }
    let is_scan = |page: &&Page| {
        page.image_coverage >= SCAN_COVERAGE_MIN && page.plain_text().trim().is_empty()
    };
    let is_damaged =
        |page: &&Page| page.suppressed_text_runs > 0 || page.undecodable_content_streams > 0;
    document.notes.extend(note(
        "pages that are pictures without text",
        pages.iter().filter(is_scan),
    ));
    document.notes.extend(note(
        "pages with text that cannot be decoded",
        pages.iter().filter(is_damaged),
    ));
    match document.notes.last().filter(|_| document.is_blank()) {
        Some(note) => Err(Refusal::Other(note.clone())),
        None => Ok(document),
    }
}

fn push_page(document: &mut Document, page: &Page, headings: &Headings, is_tex: bool) {
    let place = Place::Page(page.number as usize);
    for block in &page.elements {
        match block {
            Block::Paragraph(paragraph) => {
                let text = without_breaks(&as_typed(&paragraph.plain_text(), is_tex));
                match headings.level(page, paragraph, &text) {
                    Some(level) => document.push_heading(place, level, &text),
                    None => document.push_text(place, &text),
                }
            }
            Block::Table(table) => {
                document.push_text(place, table.caption.as_deref().unwrap_or_default());
                let rows = table.rows.iter().map(|row| {
                    row.cells
                        .iter()
                        .map(|cell| as_typed(&cell.plain_text(), is_tex))
                        .collect()
                });
                document.push_table(place, &Vec::from_iter(rows));
            }
            Block::Code { content } | Block::Raw { content } => {
                document.push_text(place, &as_typed(content, false))
            }
            _ => {}
        }
    }
}

fn note<'a>(subject: &str, pages: impl Iterator<Item = &'a Page>) -> Option<String> {
    let numbers = Vec::from_iter(pages.map(|page| page.number.to_string()));
    let (named, others) = numbers.split_at(numbers.len().min(NAMED_PAGES_MAX));
    match others.len() {
        _ if named.is_empty() => None,
        0 => Some(format!("{subject}: {}", named.join(", "))),
        n_others => Some(format!(
            "{subject}: {} and {n_others} more",
            named.join(", ")
        )),
    }
}
