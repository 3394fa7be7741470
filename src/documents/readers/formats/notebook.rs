//! Jupyter notebooks: the cells, and the beginnings of their outputs.

use serde::Deserialize;

use crate::chunks::{Document, Place};
use crate::files::text::decode;
use crate::readers::refusal::{Refusal, damaged};

const FORMAT: &str = "a notebook of format 4";
/// Bytes of an output that are kept. Longer ones are logs and data.
const OUTPUT_BYTES_MAX: usize = 4 << 10;

#[derive(Deserialize)]
struct Notebook {
    cells: Vec<Cell>,
}

#[derive(Deserialize)]
struct Cell {
    cell_type: String,
    source: Option<Lines>,
    #[serde(default)]
    outputs: Vec<Output>,
}

#[derive(Deserialize)]
struct Output {
    text: Option<Lines>,
    data: Option<Data>,
    ename: Option<String>,
    evalue: Option<String>,
}

#[derive(Deserialize)]
struct Data {
    #[serde(rename = "text/markdown")]
    markdown: Option<Lines>,
    #[serde(rename = "text/plain")]
    plain: Option<Lines>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Lines {
    Whole(String),
    Parts(Vec<String>),
}

fn text_of(lines: Option<Lines>) -> String {
    match lines {
        None => String::new(),
        Some(Lines::Whole(text)) => text,
        Some(Lines::Parts(parts)) => parts.concat(),
    }
}

pub(super) fn read(bytes: &[u8]) -> Result<Document, Refusal> {
    let json = decode(bytes, None).map_err(|error| damaged(FORMAT, error.message()))?;
    let notebook: Notebook = serde_json::from_str(&json).map_err(|error| damaged(FORMAT, error))?;
    let mut document = Document::default();
    for (cell, number) in notebook.cells.into_iter().zip(1..) {
        let (place, source) = (Place::Page(number), text_of(cell.source));
        if cell.cell_type == "markdown" {
            if document.is_blank() {
                document.title = Document::markdown(&source).title;
            }
            document.push_markdown(place, &source);
        } else {
            document.push_text(place, &source);
        }
        for output in cell.outputs {
            let shown = output.data.and_then(|data| data.markdown.or(data.plain));
            let error = (output.ename.zip(output.evalue))
                .map(|(name, message)| Lines::Whole(format!("{name}: {message}")));
            let text = text_of(output.text.or(shown).or(error));
            document.push_text(place, &text[..text.floor_char_boundary(OUTPUT_BYTES_MAX)]);
        }
    }
    Ok(document)
}
