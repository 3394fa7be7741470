//! The headings of a PDF. Its bookmarks tell them better than the size of their type.

use std::collections::{BTreeMap, BTreeSet};

use unpdf::parser::backend::decode_text_simple;
use unpdf::parser::raw::{PdfDict, PdfObject, RawDocument};
use unpdf::{Block, Page, Paragraph};

use super::excerpt::ObjectId;

/// Bytes of the letters that may precede a bookmark's text in its heading, as "Appendix A" does.
const LABEL_BYTES_MAX: usize = 12;
/// The times from which a line in large type is a running head.
const RUNNING_HEAD_REPEATS: usize = 4;

/// By page, the letters and the level of each bookmark.
type Bookmarks = BTreeMap<u32, Vec<(String, usize)>>;

pub(super) struct Headings {
    bookmarks: Bookmarks,
    /// The number of times that each text is in large type.
    repeats: BTreeMap<String, usize>,
}

fn letters(text: &str) -> String {
    text.chars()
        .filter(|letter| letter.is_alphabetic())
        .flat_map(char::to_lowercase)
        .collect()
}

/// The bookmarks that name their page. unpdf would walk the tree of all pages for each.
fn bookmarks(pdf: &RawDocument, page_ids: &[ObjectId]) -> Bookmarks {
    let numbers = BTreeMap::from_iter(page_ids.iter().zip(1..));
    let entry = |dict: &'_ PdfDict, key: &str| {
        dict.get(key.as_bytes())
            .map(|value| pdf.resolve(value).clone())
    };
    let link = |dict: &PdfDict, key: &str| dict.get(key.as_bytes())?.as_reference();
    let page_of = |item: &PdfDict| {
        let destination =
            entry(item, "Dest").or_else(|| entry(entry(item, "A")?.as_dict()?, "D"))?;
        numbers.get(&destination.as_array()?.first()?.as_reference()?)
    };
    let outline = pdf
        .catalog()
        .ok()
        .and_then(|catalog| entry(catalog, "Outlines"));
    let first = outline.and_then(|outline| link(outline.as_dict()?, "First"));
    let (mut bookmarks, mut seen) = (Bookmarks::new(), BTreeSet::new());
    let mut pending = Vec::from_iter(first.map(|id| (id, 1)));
    while let Some((id, level)) = pending.pop() {
        let Some(item) = pdf.get_dict(id).ok().filter(|_| seen.insert(id)) else {
            continue;
        };
        let title = entry(item, "Title");
        let title = letters(&decode_text_simple(
            title
                .as_ref()
                .and_then(PdfObject::as_str_bytes)
                .unwrap_or_default(),
        ));
        if let Some(page) = page_of(item).filter(|_| !title.is_empty()) {
            bookmarks.entry(*page).or_default().push((title, level));
        }
        pending.extend(link(item, "Next").map(|id| (id, level)));
        pending.extend(link(item, "First").map(|id| (id, level + 1)));
    }
    bookmarks
}

impl Headings {
    pub(super) fn new(pdf: &RawDocument, page_ids: &[ObjectId], pages: &[Page]) -> Self {
        let mut repeats = BTreeMap::new();
        for block in pages.iter().flat_map(|page| &page.elements) {
            if let Block::Paragraph(paragraph) = block
                && paragraph.is_heading()
            {
                *repeats.entry(paragraph.plain_text()).or_default() += 1;
            }
        }
        Self {
            bookmarks: bookmarks(pdf, page_ids),
            repeats,
        }
    }

    /// The level of a paragraph that is a heading. `text` has its letters as they are typed.
    pub(super) fn level(&self, page: &Page, paragraph: &Paragraph, text: &str) -> Option<usize> {
        if self.bookmarks.is_empty() {
            let is_running_head = self
                .repeats
                .get(&paragraph.plain_text())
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
