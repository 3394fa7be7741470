//! HTML, from its tokens. Without a tree, the time is linear at any depth of nesting, and each text has its line.

use std::cell::RefCell;
use std::sync::LazyLock;

use html5ever::tokenizer::states::RawKind;
use html5ever::tokenizer::{
    BufferQueue, Tag, TagKind, Token, TokenSink, TokenSinkResult, Tokenizer, TokenizerOpts,
};
use regex::bytes::Regex;

use super::superscripts::Edge;
use crate::chunks::{Document, Place};
use crate::files::text::{decode, is_utf8_despite};
use crate::readers::refusal::Refusal;

/// Bytes at the start of a file in which it names its encoding.
const HEAD_BYTES: usize = 4 << 10;
/// Elements that begin and end a paragraph.
const BLOCKS: &str = "address article aside blockquote body caption center dd details dialog dir div dl dt fieldset figcaption figure \
                      footer form header hgroup hr legend li main menu nav ol option p pre search section summary ul";
/// Elements that may lie within a word. Any other parts words, unless it has the prefix of an application, as `st1:place` has.
const INLINE: &str = "a abbr acronym b bdi bdo big blink cite code data del dfn em font i ins kbd link mark meta nobr rb rp rt rtc ruby s \
                      samp small span strike strong sub sup time tspan tt u var wbr";
/// Elements whose content is not shown.
const UNSEEN: [&str; 5] = ["script", "style", "template", "iframe", "annotation"];
/// Bytes from which a cell shows that its table lays out a page.
const CELL_BYTES_MAX: usize = 4 << 10;

/// A main content of less than one part in so many of the text is a placeholder.
const MAIN_PARTS: usize = 4;

static CHARSET: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?i-u)(?:<meta[^>]+charset|<\?xml[^>]+encoding)\s*=\s*["']?([\w-]+)"#)
        .expect("a valid pattern")
});

/// A part of a page.
enum Block {
    /// With the offsets at which further lines of the file begin.
    Text(String, Vec<(usize, usize)>),
    Heading(usize, String),
    /// With the line of each row.
    Table(Vec<Vec<String>>, Vec<usize>),
}

#[derive(Default)]
struct Page {
    title: Option<String>,
    /// Each with its line, and whether it is in the main content.
    blocks: Vec<(usize, bool, Block)>,
    text: String,
    /// The offsets in `text` at which a line of the file begins, each with that line.
    text_lines: Vec<(usize, usize)>,
    rows: Vec<Vec<String>>,
    row_lines: Vec<usize>,
    is_in_cell: bool,
    heading_level: Option<usize>,
    pre_depth: usize,
    svg_depth: usize,
    /// Whether the text is the pronunciation above a word, which would break the word.
    is_in_ruby_text: bool,
    /// The edge of a superscript that no character has followed yet.
    edge: Option<Edge>,
    /// The open element whose content is left out, or is the main content, with the depth of its kind.
    unseen: Option<(String, usize)>,
    main: Option<(String, usize)>,
}

struct Sink(RefCell<Page>);

impl TokenSink for Sink {
    type Handle = ();

    fn process_token(&self, token: Token, line: u64) -> TokenSinkResult<()> {
        let mut page = self.0.borrow_mut();
        match token {
            Token::CharacterTokens(text) if page.unseen.is_none() && !page.is_in_ruby_text => {
                page.add_text(&text, line as usize)
            }
            Token::TagToken(tag) => {
                page.add_tag(&tag, line as usize);
                match &*tag.name {
                    _ if tag.kind == TagKind::EndTag || tag.self_closing => {}
                    "script" => return TokenSinkResult::RawData(RawKind::ScriptData),
                    "style" | "iframe" => return TokenSinkResult::RawData(RawKind::Rawtext),
                    "title" | "textarea" => return TokenSinkResult::RawData(RawKind::Rcdata),
                    _ => {}
                }
            }
            _ => {}
        }
        TokenSinkResult::Continue
    }
}

/// Follows the nesting of an open element. Returns whether the tag has closed it.
fn closes(open: &mut Option<(String, usize)>, tag: &Tag) -> bool {
    if let Some((_, depth)) = open
        .as_mut()
        .filter(|(name, _)| **name == *tag.name && !tag.self_closing)
    {
        *depth = if tag.kind == TagKind::StartTag {
            *depth + 1
        } else {
            *depth - 1
        };
    }
    matches!(open, Some((_, 0)))
}

/// The open elements of a kind, after a tag of that kind.
fn depth_after(depth: usize, tag: &Tag) -> usize {
    match tag.kind {
        TagKind::StartTag => depth + usize::from(!tag.self_closing),
        TagKind::EndTag => depth.saturating_sub(1),
    }
}

fn attribute<'a>(tag: &'a Tag, name: &str) -> Option<&'a str> {
    let attribute = tag
        .attrs
        .iter()
        .find(|attribute| *attribute.name.local == *name);
    attribute.map(|attribute| &*attribute.value)
}

impl Page {
    fn parse(html: &str) -> Self {
        let (tokenizer, input) = (
            Tokenizer::new(Sink(RefCell::default()), TokenizerOpts::default()),
            BufferQueue::default(),
        );
        input.push_back(html.into());
        // The sink never pauses it.
        let _ = tokenizer.feed(&input);
        tokenizer.end();
        let mut page = tokenizer.sink.0.take();
        page.end_table();
        page.end_paragraph();
        page
    }

    /// `line` is that on which the text ends.
    fn add_text(&mut self, text: &str, line: usize) {
        let mut line = line.saturating_sub(text.matches('\n').count()).max(1);
        if self.text.is_empty() {
            self.text_lines.clear();
        }
        for character in text.chars() {
            line += usize::from(character == '\n');
            if self
                .edge
                .take()
                .is_some_and(|edge| edge.needs_space(&self.text, character))
            {
                self.text.push(' ');
            }
            if !character.is_whitespace()
                && self
                    .text_lines
                    .last()
                    .is_none_or(|(_, last_line)| *last_line != line)
            {
                self.text_lines.push((self.text.len(), line));
            }
            match character {
                // A soft hyphen, and the sign of the link to a heading.
                '\u{ad}' | '¶' => {}
                '\n' if self.text.is_empty() => {}
                _ if self.pre_depth > 0 || !character.is_whitespace() => self.text.push(character),
                _ if self.text.is_empty() || self.text.ends_with([' ', '\n']) => {}
                _ => self.text.push(' '),
            }
        }
    }

    fn add_tag(&mut self, tag: &Tag, line: usize) {
        let (name, is_start) = (&*tag.name, tag.kind == TagKind::StartTag);
        let is_opening = is_start && !tag.self_closing;
        if self.unseen.is_some() {
            if closes(&mut self.unseen, tag) {
                self.unseen = None;
            }
            return;
        }
        if closes(&mut self.main, tag) {
            self.end_paragraph();
            self.main = None;
        } else if is_opening
            && self.main.is_none()
            && (name == "main" || attribute(tag, "role") == Some("main"))
        {
            self.end_paragraph();
            self.main = Some((name.to_owned(), 1));
        }
        let is_inline = name.contains(':') || INLINE.split(' ').any(|inline| inline == name);
        // The end tags of ruby text may be left out.
        if ["rp", "rt", "rtc"].contains(&name) {
            self.is_in_ruby_text = is_opening;
        } else if !is_inline || ["rb", "ruby"].contains(&name) {
            self.is_in_ruby_text = false;
        }
        match name {
            _ if is_opening && UNSEEN.contains(&name) => self.unseen = Some((name.to_owned(), 1)),
            "title"
                if is_opening
                    && (self.title.is_some() || !self.blocks.is_empty() || self.svg_depth > 0) =>
            {
                self.unseen = Some((name.to_owned(), 1))
            }
            "title" if is_start => self.end_paragraph(),
            "title" => self.title = Some(std::mem::take(&mut self.text)),
            "br" if !self.text.is_empty() => self.text.push('\n'),
            "sup" if is_start => self.edge = Some(Edge::Start),
            "sup" => self.edge = Some(Edge::End),
            "svg" => {
                self.add_text(" ", line);
                self.svg_depth = depth_after(self.svg_depth, tag);
            }
            "img" => self.add_text(
                &format!(" {} ", attribute(tag, "alt").unwrap_or_default()),
                line,
            ),
            "h1" | "h2" | "h3" | "h4" | "h5" | "h6" => {
                // A table with headings lays out a page.
                self.end_table();
                self.end_paragraph();
                self.heading_level = name[1..].parse().ok().filter(|_| is_opening);
            }
            "table" => {
                self.end_table();
                self.end_paragraph();
            }
            "tr" | "td" | "th" => self.add_table_tag(name == "tr", is_start, line),
            _ if BLOCKS.split(' ').any(|block| block == name) => {
                if self.is_in_cell && self.text.len() > CELL_BYTES_MAX {
                    self.end_table();
                }
                match self.is_in_cell || (self.heading_level.is_some() && self.text.is_empty()) {
                    true => self.add_text(" ", line),
                    false => self.end_paragraph(),
                }
                if name == "pre" {
                    self.pre_depth = depth_after(self.pre_depth, tag);
                }
            }
            _ if !is_inline && self.pre_depth == 0 => self.add_text(" ", line),
            _ => {}
        }
    }

    fn add_table_tag(&mut self, is_row: bool, is_start: bool, line: usize) {
        self.end_cell();
        self.end_paragraph();
        if is_start && (is_row || self.rows.is_empty()) {
            self.row_lines.push(line);
            self.rows.push(Vec::new());
        }
        self.is_in_cell = is_start && !is_row;
    }

    fn end_cell(&mut self) {
        if let Some(row) = self.rows.last_mut().filter(|_| self.is_in_cell) {
            row.push(std::mem::take(&mut self.text));
        }
        self.is_in_cell = false;
    }

    fn end_table(&mut self) {
        self.end_cell();
        let rows = self.rows.drain(..).zip(self.row_lines.drain(..));
        let (rows, lines): (Vec<_>, Vec<_>) = rows
            .filter(|(cells, _)| cells.iter().any(|cell| !cell.trim().is_empty()))
            .unzip();
        if let Some(line) = lines.first() {
            self.blocks
                .push((*line, self.main.is_some(), Block::Table(rows, lines)));
        }
    }

    fn end_paragraph(&mut self) {
        let (text, level) = (std::mem::take(&mut self.text), self.heading_level.take());
        if !text.trim().is_empty() {
            let lines = std::mem::take(&mut self.text_lines);
            let line = lines.first().map_or(1, |(_, line)| *line);
            let block = match level {
                Some(level) => Block::Heading(level, text),
                None => Block::Text(text, lines),
            };
            self.blocks.push((line, self.main.is_some(), block));
        }
    }

    /// Appends the main content, or all if that is only a small part. `has_lines` is false for one of several files.
    fn push_to(self, document: &mut Document, has_lines: bool) {
        let n_bytes = |is_wanted: fn(bool) -> bool| -> usize {
            let blocks = self
                .blocks
                .iter()
                .filter(|(_, is_main, _)| is_wanted(*is_main));
            blocks.map(|(.., block)| block.n_bytes()).sum()
        };
        let is_main_alone = MAIN_PARTS * n_bytes(|is_main| is_main) >= n_bytes(|_| true);
        for (line, _, block) in self
            .blocks
            .iter()
            .filter(|(_, is_main, _)| *is_main || !is_main_alone)
        {
            let place = if has_lines {
                Place::Line(*line)
            } else {
                document.next_paragraph()
            };
            match block {
                Block::Text(text, _) => document.push_text(place, text),
                Block::Heading(level, text) => document.push_heading(place, *level, text),
                Block::Table(rows, _) => document.push_table(place, rows),
            }
            match block {
                Block::Text(_, lines) if has_lines => {
                    document.set_inner_lines(lines.iter().copied())
                }
                Block::Table(_, lines) if has_lines => document.set_row_lines(lines),
                _ => {}
            }
        }
    }
}

impl Block {
    fn n_bytes(&self) -> usize {
        match self {
            Self::Text(text, _) | Self::Heading(_, text) => text.len(),
            Self::Table(rows, _) => rows.iter().flatten().map(String::len).sum(),
        }
    }
}

/// Reads a page. `encoding` is for one that is not UTF-8, and names none.
pub(super) fn read(bytes: &[u8], encoding: Option<&str>) -> Result<Document, Refusal> {
    let head = CHARSET.captures(&bytes[..bytes.len().min(HEAD_BYTES)]);
    let named = head.and_then(|groups| encoding_rs::Encoding::for_label(&groups[1]));
    // An editor may have saved it otherwise than it says.
    let named = named
        .filter(|named| named.output_encoding() != encoding_rs::UTF_8)
        .map(|named| named.name());
    let encoding = named
        .or(encoding)
        .filter(|name| !is_utf8_despite(name, bytes));
    let html =
        decode(bytes, encoding).map_err(|error| Refusal::Other(error.message().to_owned()))?;
    let page = Page::parse(&html);
    let mut document = Document::default();
    document.set_title(page.title.as_deref().unwrap_or_default());
    page.push_to(&mut document, true);
    Ok(document)
}

/// Appends a chapter of a book.
pub(super) fn push_chapter(document: &mut Document, html: &str) {
    Page::parse(html).push_to(document, false);
}
