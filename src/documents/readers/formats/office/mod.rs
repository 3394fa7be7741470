//! Word and PowerPoint.
//!
//! Owns: the text of a file with its headings and slides. Read `read` first, then `rewrite.rs` for what undoc would pass over.

mod embedded;
mod numbering;
mod package;
mod rewrite;
mod word;
mod xml;

use undoc::model::{Block, Cell, Paragraph, RevisionType};
use undoc::{Error, FormatType};

use super::archive::{self, COMPOUND_FILE};
use super::superscripts;
use crate::chunks::{Document, Place};
use crate::readers::refusal::{Refusal, damaged};

const FORMAT: &str = "a file of Word or PowerPoint";

pub(super) fn read(bytes: &[u8]) -> Result<Document, Refusal> {
    let mut document = Document::default();
    let mut simplified = None;
    if !bytes.starts_with(COMPOUND_FILE) {
        archive::check(bytes, FORMAT)?;
        let plain = rewrite::without_cdata(bytes);
        simplified = rewrite::simplify(plain.as_deref().unwrap_or(bytes), &mut document.notes);
        simplified = simplified.or(plain);
    }
    let file =
        undoc::parse_bytes(simplified.as_deref().unwrap_or(bytes)).map_err(
            |error| match error {
                Error::Encrypted => Refusal::Locked,
                error => damaged(FORMAT, error),
            },
        )?;
    document.set_title(file.metadata.title.as_deref().unwrap_or_default());
    for (section, number) in file.sections.iter().zip(1..) {
        let slide = (file.format == FormatType::Pptx).then_some(Place::Page(number));
        for block in &section.content {
            let place = slide.unwrap_or_else(|| document.next_paragraph());
            match block {
                Block::Paragraph(paragraph) if paragraph.is_heading() => document.push_heading(
                    place,
                    paragraph.heading.level().into(),
                    &text_of(paragraph),
                ),
                Block::Paragraph(paragraph) => document.push_text(place, &text_of(paragraph)),
                Block::Table(table) => {
                    let rows = table
                        .rows
                        .iter()
                        .map(|row| row.cells.iter().map(cell_text).collect());
                    document.push_table(place, &Vec::from_iter(rows));
                }
                Block::Note { content, .. } => document.push_text(place, &lines(content)),
                Block::Image { alt_text, .. } => {
                    document.push_text(place, alt_text.as_deref().unwrap_or_default())
                }
                Block::PageBreak | Block::SectionBreak => {}
            }
        }
        for paragraphs in [&section.notes, &section.header, &section.footer]
            .into_iter()
            .flatten()
        {
            document.push_text(
                slide.unwrap_or_else(|| document.next_paragraph()),
                &lines(paragraphs),
            );
        }
    }
    Ok(document)
}

/// The text without tracked deletions.
fn text_of(paragraph: &Paragraph) -> String {
    let mut runs = paragraph.runs.clone();
    runs.retain(|run| run.revision != RevisionType::Deleted);
    superscripts::separate(
        runs.iter_mut()
            .map(|run| (&mut run.text, run.style.superscript)),
    );
    let parts = runs.iter().flat_map(|run| {
        [
            run.text.as_str(),
            if run.line_break || run.page_break {
                "\n"
            } else {
                ""
            },
        ]
    });
    let descriptions = paragraph.images.iter().flat_map(|image| &image.alt_text);
    parts
        .chain(descriptions.flat_map(|text| [" ", text]))
        .collect()
}

fn lines(paragraphs: &[Paragraph]) -> String {
    Vec::from_iter(paragraphs.iter().map(text_of)).join("\n")
}

fn cell_text(cell: &Cell) -> String {
    let inner_rows = cell.nested_tables.iter().flat_map(|table| &table.rows);
    let inner_texts = inner_rows.flat_map(|row| &row.cells).map(cell_text);
    Vec::from_iter([lines(&cell.content)].into_iter().chain(inner_texts)).join(" ")
}
