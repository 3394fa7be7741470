//! A text with its structure, whatever format it came from.

use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};

use super::front_matter::FrontMatter;

/// Characters of the longest title or heading.
const LABEL_CHARS_MAX: usize = 200;

/// A picture or another file inside a text.
static INLINE_DATA: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)data:[\w/+.;=-]*;base64,[A-Za-z0-9+/=]{64,}").expect("a valid pattern")
});

/// The codes by which a program sets the colours, the cursor and the links of a terminal. None spans lines, which are counted.
static TERMINAL_CODE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[ -/]*[0-~])")
        .expect("a valid pattern")
});

/// The position of a text in its file, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// A line, or a paragraph where the format has no lines.
    Line(usize),
    /// A page, a slide or a notebook's cell.
    Page(usize),
}

/// A part of a text that bears on its chunks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Element {
    Heading {
        level: usize,
        text: String,
    },
    Table {
        header_bytes: usize,
    },
    /// Source code up to the next definition. `scope` has the names of the definitions around it.
    Definition {
        scope: Vec<String>,
        name: String,
    },
}

/// The text of a file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Document {
    /// The title that the file gives itself.
    pub title: Option<String>,
    /// The properties at the top of a Markdown file.
    pub front_matter: FrontMatter,
    /// Remarks on the parts that could not be read.
    pub notes: Vec<String>,
    pub(super) text: String,
    /// Ascending and disjoint. Plain text lies between them.
    pub(super) elements: Vec<(Range<usize>, Element)>,
    /// Ascending offsets, each with its place. Lines count on from there.
    pub(super) places: Vec<(usize, Place)>,
}

/// A text on one line, no longer than a title.
pub(super) fn label(text: &str) -> String {
    let words = text.split_whitespace().flat_map(|word| [" ", word]).skip(1);
    words.flat_map(str::chars).take(LABEL_CHARS_MAX).collect()
}

impl Document {
    /// A text without structure. Its line ends do not matter, and inline pictures are left out.
    pub fn plain(text: &str) -> Self {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let text = TERMINAL_CODE.replace_all(&text, "");
        Self {
            text: INLINE_DATA.replace_all(&text, "").into_owned(),
            ..Self::default()
        }
    }

    /// Whether it has no text.
    pub fn is_blank(&self) -> bool {
        self.text.trim_start().is_empty()
    }

    /// The text without its structure.
    pub fn into_text(self) -> String {
        self.text
    }

    /// Sets the title, unless the text is blank.
    pub fn set_title(&mut self, text: &str) {
        self.title = Some(label(text))
            .filter(|title| !title.is_empty())
            .or(self.title.take());
    }

    /// Appends a paragraph.
    pub fn push_text(&mut self, place: Place, text: &str) {
        self.push(place, Self::plain(text.trim_end().trim_start_matches('\n')));
    }

    /// Appends a heading. The highest level is 1.
    pub fn push_heading(&mut self, place: Place, level: usize, text: &str) {
        let mut heading = Self::plain(text.trim());
        let text = label(text);
        heading
            .elements
            .push((0..heading.text.len(), Element::Heading { level, text }));
        self.push(place, heading);
    }

    /// Appends a table, with a line for each row. The first is its header.
    pub fn push_table(&mut self, place: Place, rows: &[Vec<String>]) {
        let line = |cells: &Vec<String>| {
            let cells = cells
                .iter()
                .map(|cell| Vec::from_iter(cell.split_whitespace()).join(" "));
            Vec::from_iter(cells).join(" | ")
        };
        let rows = rows
            .iter()
            .filter(|cells| cells.iter().any(|cell| !cell.trim().is_empty()));
        let mut table = Self::plain(&Vec::from_iter(rows.map(line)).join("\n"));
        if let Some(header_end) = table.text.find('\n') {
            let header_bytes = header_end + 1;
            table
                .elements
                .push((0..table.text.len(), Element::Table { header_bytes }));
        }
        self.push(place, table);
    }

    /// Appends another text with its structure.
    pub fn push(&mut self, place: Place, part: Self) {
        if part.is_blank() {
            return;
        }
        if !self.text.is_empty() {
            self.text.push_str("\n\n");
        }
        let offset = self.text.len();
        self.text.push_str(&part.text);
        let elements = part.elements.into_iter();
        self.elements.extend(
            elements.map(|(range, element)| (offset + range.start..offset + range.end, element)),
        );
        let last_place = self.places.last().map(|(_, place)| *place);
        if matches!(place, Place::Line(_)) || last_place != Some(place) {
            self.places.push((offset, place));
        }
    }

    /// Gives lines to ascending offsets within the paragraph that was appended last.
    pub fn set_inner_lines(&mut self, lines: impl Iterator<Item = (usize, usize)>) {
        let start = self.places.last().map_or(0, |(offset, _)| *offset);
        let places = lines.map(|(offset, line)| {
            (
                self.text.floor_char_boundary(start + offset),
                Place::Line(line),
            )
        });
        self.places
            .extend(places.filter(|(offset, _)| (start + 1..self.text.len()).contains(offset)));
    }

    /// Gives lines to the rows of the table that was appended last, which has no blank ones.
    pub fn set_row_lines(&mut self, lines: &[usize]) {
        let start = self.places.last().map_or(0, |(offset, _)| *offset);
        let offsets = Vec::from_iter(
            self.text[start..]
                .match_indices('\n')
                .map(|(offset, _)| offset + 1),
        );
        self.set_inner_lines(offsets.into_iter().zip(lines.iter().copied().skip(1)));
    }

    /// The place of the paragraph that would be appended next, in a format without lines.
    pub fn next_paragraph(&self) -> Place {
        match self.places.last() {
            Some((offset, Place::Line(line))) => {
                Place::Line(line + self.text[*offset..].lines().count())
            }
            _ => Place::Line(1),
        }
    }
}
