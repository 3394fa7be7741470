//! Word and PowerPoint.

use undoc::model::{Block, Cell, Paragraph, RevisionType};
use undoc::{Error, FormatType};

use super::{archive, damaged};
use crate::chunks::{Document, Place};
use crate::readers::child::Refusal;

const FORMAT: &str = "a file of Word or PowerPoint";
/// The start of a compound file, which holds a locked document or one of the formats before 2007.
const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0";

pub(super) fn read(bytes: &[u8]) -> Result<Document, Refusal> {
    if !bytes.starts_with(COMPOUND_FILE) {
        archive::check(bytes, FORMAT)?;
    }
    let file = undoc::parse_bytes(bytes).map_err(|error| match error {
        Error::Encrypted => Refusal::Locked,
        error => damaged(FORMAT, error),
    })?;
    let mut document = Document::default();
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
    let runs = paragraph
        .runs
        .iter()
        .filter(|run| run.revision != RevisionType::Deleted);
    let parts = runs.flat_map(|run| {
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
