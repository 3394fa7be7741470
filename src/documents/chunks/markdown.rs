//! The structure of Markdown, whose text is kept as it is written, but for the markup within words.

use std::ops::Range;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::document::{Document, Element, Place, label};
use super::front_matter::FrontMatter;
use super::row::{SEARCHED_PROPERTIES, TITLE};

impl Document {
    /// Reads Markdown. Its title is that of its front matter, or else a first-level heading at its start.
    pub fn markdown(text: &str) -> Self {
        let mut document = Self::plain(text);
        if let Some((front_matter, n_bytes)) = FrontMatter::parse(&document.text) {
            let n_lines = document
                .text
                .drain(..n_bytes)
                .filter(|character| *character == '\n')
                .count();
            if document.is_blank() {
                // Without a chunk, the file could not be found.
                document.text =
                    front_matter.lines_of(&[&[TITLE][..], &SEARCHED_PROPERTIES].concat());
            } else {
                document.places.push((0, Place::Line(n_lines + 1)));
            }
            document.front_matter = front_matter;
        } else if let Some(language) = FrontMatter::intended_language(&document.text) {
            // The opening line alone would become a chunk. Its line break stays, for the numbers of the lines.
            let opening_bytes = document.text.find('\n').unwrap_or_default();
            document.text.drain(..opening_bytes);
            document.notes.push(format!(
                "read its front matter as text, so its fields are no attributes: expected valid {language} and a closing line; correct the file and import it again"
            ));
        }
        document.find_markdown_elements();
        let first_heading = match document.elements.first() {
            Some((range, Element::Heading { level: 1, text }))
                if document.text[..range.start].trim().is_empty() =>
            {
                Some(text.clone())
            }
            _ => None,
        };
        let title = document.front_matter.take_title().or(first_heading);
        document.set_title(&title.unwrap_or_default());
        document
    }

    /// Reads the output of a converter, in which form feeds end pages.
    pub fn converted(text: &str) -> Self {
        if !text.contains('\x0c') {
            return Self::markdown(text);
        }
        let mut document = Self::default();
        for (page, number) in text.split('\x0c').zip(1..) {
            document.push_markdown(Place::Page(number), page);
        }
        document
    }

    /// Appends Markdown without front matter.
    pub fn push_markdown(&mut self, place: Place, text: &str) {
        let mut part = Self::plain(text.trim_end());
        part.find_markdown_elements();
        self.push(place, part);
    }

    /// Writes `max\_retries`, `caf&eacute;` and `un**believ**able` as they are shown, outside code.
    fn unescape_words(&mut self) {
        let source = &self.text;
        if !source.contains(['\\', '&', '*']) {
            return;
        }
        let mut text = String::with_capacity(source.len());
        let mut n_copied = 0;
        let mut previous_end = 0;
        for (event, range) in Parser::new(source).into_offset_iter() {
            let Event::Text(shown) = event else {
                continue;
            };
            // The backslash of an escape belongs to no text.
            let before = source[..range.start]
                .strip_suffix('\\')
                .filter(|before| before.len() >= previous_end);
            let written = &source[range.clone()];
            if let Some(before) = before
                && (shown.starts_with('_') || is_within_word(before, &source[range.start..]))
            {
                text.push_str(&source[n_copied..before.len()]);
                n_copied = range.start;
            } else if written.starts_with('&')
                && *shown != *written
                && range.start >= n_copied
                && !shown.is_ascii()
            {
                text.extend([&source[n_copied..range.start], &shown]);
                n_copied = range.end;
            } else if let Some(marked) = bold_part_of_word(source, range.clone())
                && marked.start >= n_copied
            {
                text.extend([&source[n_copied..marked.start], written]);
                n_copied = marked.end;
            }
            previous_end = range.end;
        }
        self.text = text + &source[n_copied..];
    }

    fn find_markdown_elements(&mut self) {
        self.unescape_words();
        let (mut depth, mut heading) = (0_usize, None::<String>);
        let options = Options::ENABLE_TABLES | Options::ENABLE_HEADING_ATTRIBUTES;
        for (event, range) in Parser::new_ext(&self.text, options).into_offset_iter() {
            match event {
                Event::Start(tag) => {
                    depth += 1;
                    match tag {
                        Tag::Heading { .. } if depth == 1 => heading = Some(String::new()),
                        Tag::Table(_) if depth == 1 => {
                            // The names, and the row of dashes.
                            let header = self.text[range.clone()].split_inclusive('\n').take(2);
                            let header_bytes = header.map(str::len).sum();
                            self.elements.push((range, Element::Table { header_bytes }));
                        }
                        _ => {}
                    }
                }
                Event::End(tag) => {
                    depth -= 1;
                    if let TagEnd::Heading(level) = tag
                        && let Some(text) = heading.take()
                    {
                        let (level, text) = (level as usize, label(&text));
                        self.elements
                            .push((range, Element::Heading { level, text }));
                    }
                }
                Event::Text(text) | Event::Code(text) => heading
                    .iter_mut()
                    .for_each(|heading| heading.push_str(&text)),
                Event::SoftBreak => heading.iter_mut().for_each(|heading| heading.push(' ')),
                _ => {}
            }
        }
    }
}

/// Whether the sign that `rest` begins with joins two parts of a word, as in `1.5` or `don't`.
fn is_within_word(before: &str, rest: &str) -> bool {
    let after = rest.strip_prefix(['.', ',', '\'', ':']);
    before.ends_with(char::is_alphanumeric)
        && after.is_some_and(|after| after.starts_with(char::is_alphanumeric))
}

/// The range of some letters with their asterisks, if the letters are a bold part of a longer word.
fn bold_part_of_word(source: &str, letters: Range<usize>) -> Option<Range<usize>> {
    let before = source[..letters.start].strip_suffix("**")?;
    let after = source[letters.end..].strip_prefix("**")?;
    let is_part = source[letters].chars().all(char::is_alphabetic)
        && (before.ends_with(char::is_alphabetic) || after.starts_with(char::is_alphabetic));
    is_part.then_some(before.len()..source.len() - after.len())
}
