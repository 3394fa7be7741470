//! PDF.

use std::collections::BTreeMap;

use unpdf::model::OutlineItem;
use unpdf::{Block, ErrorKind, Page, Paragraph, ParseOptions};

use super::damaged;
use crate::chunks::{Document, Place};
use crate::documents::child::Refusal;

const LIGATURES: [(char, &str); 5] = [
    ('\u{fb00}', "ff"),
    ('\u{fb01}', "fi"),
    ('\u{fb02}', "fl"),
    ('\u{fb03}', "ffi"),
    ('\u{fb04}', "ffl"),
];
/// Pages that a note names.
const NAMED_PAGES_MAX: usize = 8;
/// The share of a page from which its pictures are taken for a scan.
const SCAN_COVERAGE_MIN: f32 = 0.5;

/// Bytes of the letters that may precede a bookmark's text in its heading, as "Appendix A" does.
const LABEL_BYTES_MAX: usize = 12;
/// The times from which a line in large type is a running head.
const RUNNING_HEAD_REPEATS: usize = 4;

/// The headings of a file. Its bookmarks tell them better than the size of their type.
struct Headings {
    /// By page, the letters and the level of each bookmark.
    bookmarks: BTreeMap<u32, Vec<(String, usize)>>,
    /// The number of times that each text is in large type.
    repeats: BTreeMap<String, usize>,
}

fn letters(text: &str) -> String {
    text.chars()
        .filter(|letter| letter.is_alphabetic())
        .flat_map(char::to_lowercase)
        .collect()
}

impl Headings {
    fn new(pdf: &unpdf::Document) -> Self {
        let (mut bookmarks, mut repeats) = (BTreeMap::<u32, Vec<_>>::new(), BTreeMap::new());
        let mut items: Vec<(&OutlineItem, usize)> = pdf
            .outline
            .iter()
            .flat_map(|outline| &outline.items)
            .map(|item| (item, 1))
            .collect();
        while let Some((item, level)) = items.pop() {
            if let Some(page) = item
                .page
                .filter(|_| item.title.contains(char::is_alphabetic))
            {
                bookmarks
                    .entry(page)
                    .or_default()
                    .push((letters(&item.title), level));
            }
            items.extend(item.children.iter().map(|child| (child, level + 1)));
        }
        for block in pdf.pages.iter().flat_map(|page| &page.elements) {
            if let Block::Paragraph(paragraph) = block
                && paragraph.is_heading()
            {
                *repeats.entry(paragraph.plain_text()).or_default() += 1;
            }
        }
        Self { bookmarks, repeats }
    }

    fn level(&self, page: &Page, paragraph: &Paragraph, text: &str) -> Option<usize> {
        if self.bookmarks.is_empty() {
            let is_running_head = self
                .repeats
                .get(text)
                .is_some_and(|count| *count >= RUNNING_HEAD_REPEATS);
            return paragraph
                .heading_level()
                .filter(|_| !is_running_head)
                .map(usize::from);
        }
        let (bookmarks, own_letters) = (self.bookmarks.get(&page.number)?, letters(text));
        let is_match = |(title, _): &&(String, usize)| {
            let label = own_letters
                .strip_suffix(title)
                .or_else(|| title.strip_suffix(&own_letters));
            label.is_some_and(|label| {
                label.is_empty()
                    || (paragraph.is_heading() && label.len() <= LABEL_BYTES_MAX && label != title)
            })
        };
        bookmarks.iter().find(is_match).map(|(_, level)| *level)
    }
}

pub(super) fn read(bytes: &[u8]) -> Result<Document, Refusal> {
    let options = ParseOptions::new().sequential().with_ocr_suppression(false);
    let pdf =
        unpdf::parse_bytes_with_options(bytes, options).map_err(|error| match error.kind() {
            ErrorKind::Encrypted | ErrorKind::InvalidPassword => Refusal::Locked,
            _ => damaged("a PDF", error),
        })?;
    let mut document = Document::default();
    document.set_title(pdf.metadata.title.as_deref().unwrap_or_default());
    let headings = Headings::new(&pdf);
    for page in &pdf.pages {
        push_page(&mut document, page, &headings);
    }
    if document.is_blank()
        && pdf
            .pages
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
        pdf.pages.iter().filter(is_scan),
    ));
    document.notes.extend(note(
        "pages with text that cannot be decoded",
        pdf.pages.iter().filter(is_damaged),
    ));
    match document.notes.last().filter(|_| document.is_blank()) {
        Some(note) => Err(Refusal::Other(note.clone())),
        None => Ok(document),
    }
}

fn push_page(document: &mut Document, page: &Page, headings: &Headings) {
    let place = Place::Page(page.number as usize);
    for block in &page.elements {
        match block {
            Block::Paragraph(paragraph) => {
                let text = without_ligatures(&paragraph.plain_text());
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
                        .map(|cell| without_ligatures(&cell.plain_text()))
                        .collect()
                });
                document.push_table(place, &Vec::from_iter(rows));
            }
            Block::Code { content } | Block::Raw { content } => {
                document.push_text(place, &without_ligatures(content))
            }
            _ => {}
        }
    }
}

/// A model's vocabulary has the words with plain letters.
fn without_ligatures(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for letter in text.chars() {
        match LIGATURES.iter().find(|(ligature, _)| *ligature == letter) {
            Some((_, letters)) => plain.push_str(letters),
            None => plain.push(letter),
        }
    }
    plain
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
