//! The structure of Markdown, whose text is kept as it is written.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::document::{Document, Element, Place, label};
use super::front_matter::FrontMatter;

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
            document.places.push((0, Place::Line(n_lines + 1)));
            document.front_matter = front_matter;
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

    fn find_markdown_elements(&mut self) {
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
