//! PDF.
//!
//! Owns: the pages of a file as text with headings. Must not know: other formats. Read `read` first.

mod excerpt;
mod forms;
mod headings;
mod hyphens;
mod letters;
mod streams;
mod syntax;

use unpdf::parser::raw::RawDocument;
use unpdf::{Block, ErrorKind, InlineContent, Page, Paragraph, ParseOptions};

use self::headings::Headings;
use self::hyphens::Vocabulary;
use self::letters::as_typed;
use super::superscripts;
use crate::chunks::{Document, Place};
use crate::readers::refusal::{Refusal, damaged};

/// Pages that are parsed together. Each excerpt decodes its fonts again.
const PAGES_PER_EXCERPT: usize = 32;
/// Bytes at the start of a file in which viewers look for its header.
const HEADER_BYTES: usize = 1_024;
/// Pages that a note names.
const NAMED_PAGES_MAX: usize = 8;
/// The share of a page from which its pictures are taken for a scan.
const SCAN_COVERAGE_MIN: f32 = 0.5;

pub(super) fn read(bytes: &[u8]) -> Result<Document, Refusal> {
    let refuse = |error: unpdf::Error| match error.kind() {
        ErrorKind::Encrypted | ErrorKind::InvalidPassword => Refusal::Locked,
        _ => damaged("a PDF", error),
    };
    let header = bytes
        .windows(5)
        .take(HEADER_BYTES)
        .position(|start| start == b"%PDF-");
    let pdf = RawDocument::load(&bytes[header.unwrap_or(0)..]).map_err(refuse)?;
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
    let vocabulary = Vocabulary::new(
        pages
            .iter()
            .map(|page| as_typed(&page.plain_text(), is_tex)),
    );
    let mut has_entries = false;
    for page in &pages {
        push_page(&mut document, page, &headings, &vocabulary, is_tex);
        let page_id = page_ids.get((page.number as usize).wrapping_sub(1));
        let entries = page_id
            .map(|id| forms::entries(&pdf, *id))
            .unwrap_or_default();
        has_entries |= !entries.is_empty();
        document.push_text(Place::Page(page.number as usize), &entries.join("\n"));
    }
    if forms::has_xfa(&pdf) && !has_entries {
        document
            .notes
            .push("the entries of its XFA form are not read: print the form to a PDF".to_owned());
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

fn push_page(
    document: &mut Document,
    page: &Page,
    headings: &Headings,
    vocabulary: &Vocabulary,
    is_tex: bool,
) {
    let place = Place::Page(page.number as usize);
    for block in &page.elements {
        match block {
            Block::Paragraph(paragraph) => {
                let (text, other_readings) =
                    vocabulary.without_breaks(&as_typed(&text_of(paragraph), is_tex));
                match headings.level(page, paragraph, &text) {
                    Some(level) => document.push_heading(place, level, &text),
                    None => document.push_text(place, &text),
                }
                if !other_readings.is_empty() {
                    document.push_text(place, &format!("[{}]", other_readings.join(", ")));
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

fn text_of(paragraph: &Paragraph) -> String {
    let mut paragraph = paragraph.clone();
    let runs = paragraph
        .content
        .iter_mut()
        .filter_map(|content| match content {
            InlineContent::Text(run) => Some((&mut run.text, run.style.superscript)),
            _ => None,
        });
    superscripts::separate(runs);
    paragraph.plain_text()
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
