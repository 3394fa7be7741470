//! Chooses the chunks of a document: none crosses a page or a heading, and none is a heading alone.

use std::ops::Range;

use super::document::{Document, Element, Place};
use super::split::{Chunker, trim};

/// Bytes of the longest list of headings.
const HEADINGS_BYTES_MAX: usize = 1_000;
const HEADING_SEPARATOR: &str = " > ";
/// Source code that fills less than one part in so many is no chunk, but the beginning of the next.
const STUB_PARTS: usize = 8;

/// A part of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// The text.
    pub text: String,
    /// The headings above it; in source code, the definitions around it and in it.
    pub headings: String,
    /// The names of the definitions that begin in it.
    pub definitions: Vec<String>,
    /// The place at which it starts.
    pub place: Place,
}

/// A text with the headings that begin it.
struct Section {
    range: Range<usize>,
    /// The end of those headings.
    body_start: usize,
    headings: String,
    definitions: Vec<String>,
    /// The tables that are too long for a chunk, each with the end of its header.
    tables: Vec<(Range<usize>, usize)>,
}

impl Section {
    fn at(offset: usize, headings: String) -> Self {
        Self {
            range: offset..offset,
            body_start: offset,
            headings,
            definitions: Vec::new(),
            tables: Vec::new(),
        }
    }
}

fn join<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut text = Vec::from_iter(names).join(HEADING_SEPARATOR);
    text.truncate(text.floor_char_boundary(HEADINGS_BYTES_MAX));
    text
}

impl Chunker {
    /// Cuts a document.
    pub fn cut(&self, document: &Document) -> Vec<Chunk> {
        let is_code = matches!(
            document.elements.first(),
            Some((_, Element::Definition { .. }))
        );
        let (sections, overlap) = match is_code {
            true => (self.groups_of_definitions(document), 0),
            false => (self.sections(document), self.sizes.overlap),
        };
        let mut output = Output::new(document);
        for section in sections {
            let n_earlier_chunks = output.chunks.len();
            let mut lead = trim(&document.text, section.range.start..section.body_start).start
                ..section.body_start;
            let mut start = section.body_start;
            let first_word = trim(&document.text, start..section.range.end).start;
            if !self.may_lead(&document.text[lead.start..first_word]) {
                (lead, start) = (0..0, section.range.start);
            }
            let mut parts = Vec::new();
            for (table, header_end) in &section.tables {
                parts.extend([
                    (start..table.start, 0..0),
                    (*header_end..table.end, table.start..*header_end),
                ]);
                start = table.end;
            }
            parts.push((start..section.range.end, 0..0));
            for (body, header) in parts {
                if !trim(&document.text, body.clone()).is_empty() {
                    let overlap = if header.is_empty() { overlap } else { 0 };
                    let beginnings = (std::mem::take(&mut lead), header);
                    self.cut_part(&mut output, &section.headings, body, beginnings, overlap);
                }
            }
            if let Some(first) = output.chunks.get_mut(n_earlier_chunks) {
                first.definitions = section.definitions;
            }
        }
        output.chunks
    }

    /// Cuts a body, whose first chunk begins with the `lead` before it, and whose others with the `header`.
    fn cut_part(
        &self,
        output: &mut Output<'_>,
        headings: &str,
        mut body: Range<usize>,
        (lead, header): (Range<usize>, Range<usize>),
        overlap: usize,
    ) {
        let text = &output.document.text;
        body = trim(text, body);
        let mut first_start = [&lead, &header]
            .into_iter()
            .find(|range| !range.is_empty())
            .map(|range| range.start);
        // Headings and a header may together leave no room for a row.
        if !lead.is_empty()
            && !header.is_empty()
            && self.size(&text[lead.start..body.start]) > self.sizes.max * 3 / 4
        {
            output.push(
                text[trim(text, lead.clone())].to_owned(),
                headings,
                (lead.start, lead.start),
            );
            first_start = Some(header.start);
        }
        if let Some(start) = first_start
            .filter(|start| self.size(&text[*start..body.start]) <= self.sizes.max * 3 / 4)
        {
            let pieces = self.split((text, body.clone()), &text[start..body.start], overlap, 2);
            let end = pieces.first().map_or(body.end, |piece| piece.end);
            output.push(text[start..end].to_owned(), headings, (start, body.start));
            body.start = pieces.get(1).map_or(end, |piece| piece.start);
        }
        let header = &text[header];
        for piece in self.split((text, body), header, overlap, usize::MAX) {
            output.push(
                [header, &text[piece.clone()]].concat(),
                headings,
                (piece.start, piece.start),
            );
        }
    }

    fn sections(&self, document: &Document) -> Vec<Section> {
        let text = &document.text;
        let pages = document
            .places
            .iter()
            .filter(|(_, place)| matches!(place, Place::Page(_)));
        let mut marks = Vec::from_iter(pages.map(|(offset, _)| (*offset..*offset, None)));
        marks.extend(
            (document.elements.iter()).map(|(range, element)| (range.clone(), Some(element))),
        );
        marks.sort_by_key(|(range, _)| range.start);
        let (mut sections, mut current) = (Vec::new(), Section::at(0, String::new()));
        let (mut path, mut page_start) = (Vec::<(usize, &str)>::new(), 0);
        for (range, element) in marks {
            let has_body = || {
                !text[current.body_start..range.start]
                    .trim_start()
                    .is_empty()
            };
            let ends_section = match element {
                Some(Element::Table { header_bytes }) => {
                    let header_end = range.start + header_bytes;
                    if !self.fits(&text[range.clone()])
                        && self.may_lead(&text[range.start..header_end])
                    {
                        current.tables.push((range, header_end));
                    }
                    continue;
                }
                // Headings at the foot of a page go with the next, unless they are all that it has.
                None => has_body() || current.range.start <= page_start,
                Some(_) => has_body(),
            };
            if ends_section {
                if !has_body() {
                    current.body_start = current.range.start;
                }
                current.range.end = range.start;
                let next = Section::at(range.start, current.headings.clone());
                sections.push(std::mem::replace(&mut current, next));
            }
            match element {
                Some(Element::Heading { level, text }) => {
                    path.retain(|(outer_level, _)| outer_level < level);
                    path.push((*level, text));
                    let names = path.iter().map(|(_, name)| *name);
                    current.headings =
                        join(names.filter(|name| Some(*name) != document.title.as_deref()));
                    current.body_start = range.end;
                }
                _ => page_start = range.start,
            }
        }
        current.range.end = text.len();
        if text[current.body_start..].trim_start().is_empty() {
            // Headings at the end go with the text before them.
            if let Some(last) = sections
                .last_mut()
                .filter(|_| current.range.start > page_start)
            {
                last.range.end = text.len();
                return sections;
            }
            current.body_start = current.range.start;
        }
        sections.push(current);
        sections
    }

    /// Groups neighbouring definitions that fit a chunk whole.
    fn groups_of_definitions(&self, document: &Document) -> Vec<Section> {
        let (mut groups, mut filled) = (Vec::<Section>::new(), 0);
        for (range, element) in &document.elements {
            let Element::Definition { scope, name } = element else {
                continue;
            };
            let size = self.size(&document.text[range.clone()]);
            match groups.last_mut() {
                Some(group)
                    if filled + size <= self.sizes.max || filled < self.sizes.max / STUB_PARTS =>
                {
                    if filled + size > self.sizes.max {
                        group.body_start = range.start;
                    }
                    group.range.end = range.end;
                    if group.headings.len() + name.len() < HEADINGS_BYTES_MAX {
                        group
                            .headings
                            .extend([if group.headings.is_empty() { "" } else { ", " }, name]);
                    }
                    filled += size;
                }
                _ => {
                    let names = scope.iter().chain([name]).map(String::as_str);
                    groups.push(Section {
                        range: range.clone(),
                        ..Section::at(range.start, join(names))
                    });
                    filled = size;
                }
            }
            if let Some(group) = groups.last_mut().filter(|_| !name.is_empty()) {
                group.definitions.push(name.clone());
            }
        }
        groups
    }
}

/// The chunks so far, and the last place that was looked up.
struct Output<'a> {
    document: &'a Document,
    chunks: Vec<Chunk>,
    /// An offset and its line.
    counted: (usize, usize),
}

impl<'a> Output<'a> {
    fn new(document: &'a Document) -> Self {
        Self {
            document,
            chunks: Vec::new(),
            counted: (0, 1),
        }
    }

    /// Adds a chunk, which is on the line of its start and on the page of its body.
    fn push(&mut self, text: String, headings: &str, (start, body_start): (usize, usize)) {
        let places = &self.document.places;
        let before = |offset: usize| {
            places[..places.partition_point(|(start, _)| *start <= offset)]
                .last()
                .copied()
        };
        let place = match (before(body_start), before(start)) {
            (Some((_, page @ Place::Page(_))), _) => page,
            (_, known) => {
                let known = match known {
                    Some((offset, Place::Line(line))) => (offset, line),
                    _ => (0, 1),
                };
                let (offset, line) =
                    if (known.0..=start).contains(&self.counted.0) && self.counted.0 > known.0 {
                        self.counted
                    } else {
                        known
                    };
                self.counted = (
                    start,
                    line + self.document.text[offset..start].matches('\n').count(),
                );
                Place::Line(self.counted.1)
            }
        };
        self.chunks.push(Chunk {
            text,
            headings: headings.to_owned(),
            definitions: Vec::new(),
            place,
        });
    }
}
